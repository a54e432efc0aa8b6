// Command report turns the output of `go test -json` on its standard input into lines for people. It prints each
// package as soon as it has ended, whereas go test keeps the order of their names, and it says from time to time
// which tests are running. Its exit status is 1 if a test or a build has failed.
package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// quietFor is the longest time in which nothing is printed.
const quietFor = 30 * time.Second

func main() {
	if !follow(os.Stdin, newReport(os.Stdout)) {
		os.Exit(1)
	}
}

// follow reports on the events until in ends, and returns whether all went well.
func follow(in io.Reader, r *report) bool {
	lines := make(chan []byte)
	var unread error
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(lines)
		for buffered := bufio.NewReader(in); unread == nil; {
			var line []byte
			if line, unread = buffered.ReadBytes('\n'); len(line) > 0 {
				lines <- line
			}
		}
	})
	quiet := time.NewTimer(quietFor)
	defer quiet.Stop()
	for {
		select {
		case line, more := <-lines:
			if !more {
				reading.Wait()
				if unread != io.EOF {
					fmt.Fprintln(os.Stderr, "report:", unread)
				}
				return r.finish() && unread == io.EOF
			}
			if r.add(line) {
				quiet.Reset(quietFor)
			}
		case <-quiet.C:
			r.sayWhatRuns()
			quiet.Reset(quietFor)
		}
	}
}
