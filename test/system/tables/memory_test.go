//go:build long

package tables

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

var columns = []string{"sku", "url", "note"}

func rowOf(i int) []string {
	return []string{strconv.Itoa(i), fmt.Sprint("https://shop.example/products/", i), "a column that the command does not use"}
}

// staysFlat compares the peak of memory for two sizes. The margin is for the garbage collector, and is less than 7 bytes for each row.
func staysFlat(t *testing.T, peak func(rows int) int) {
	small, large := peak(100_000), peak(1_000_000)
	if t.Logf("%d KiB for 100,000 rows, and %d KiB for a million", small>>10, large>>10); large > small+6<<20 {
		t.Error("the memory grows with the rows")
	}
}

// peakWhileReading checks the order of a table's rows, and returns the highest of some measurements.
func peakWhileReading(t *testing.T, table io.Reader, rows int, measure func() int) (peak int) {
	lines, i := bufio.NewScanner(table), 0
	for lines.Scan(); lines.Scan(); i++ {
		if !strings.HasPrefix(lines.Text(), strconv.Itoa(i)+",") {
			t.Fatalf("row %d is %s", i, lines.Text())
		}
		if i%(rows/50) == 0 {
			peak = max(peak, measure())
		}
	}
	if lines.Err() != nil || i != rows || peak == 0 {
		t.Fatalf("got %d of %d rows with a peak of %d, %v", i, rows, peak, lines.Err())
	}
	return peak
}

// slowFirstItem is a control node with a batch whose first item has ended last, so that all other rows have to wait.
func slowFirstItem(rows int) http.HandlerFunc {
	b := api.Batch{ID: "01", State: api.BatchFinished, Columns: columns, Counts: api.BatchCounts{Items: rows, Succeeded: rows}}
	return func(w http.ResponseWriter, r *http.Request) {
		if io.Copy(io.Discard, r.Body); !strings.HasSuffix(r.URL.Path, "/results") {
			json.NewEncoder(w).Encode(b)
			return
		}
		after, _ := strconv.Atoi(r.URL.Query().Get("after"))
		page := api.BatchResults{Next: after + api.MaxBatchResults, Counts: b.Counts}
		for at := after + 1; at <= page.Next; at++ {
			page.Results = append(page.Results, api.BatchResult{Position: at, Index: at % rows, Row: rowOf(at % rows), Outcome: api.OutcomeExited,
				ExitCode: new(0), Stdout: &api.Stream{Encoding: "utf-8", Data: `{"price":-1.5}`, Bytes: 14, Kept: 14}})
		}
		json.NewEncoder(w).Encode(page)
	}
}

func TestThePeakRSSOfEcsctlStaysFlat(t *testing.T) {
	for command, args := range map[string]string{"run": "--table - image {url}", "results": "prices"} {
		t.Run(command, func(t *testing.T) {
			staysFlat(t, func(rows int) int {
				server := httptest.NewServer(slowFirstItem(rows))
				defer server.Close()
				input := bytes.NewBufferString(strings.Join(columns, ","))
				for i := range rows {
					input.WriteString("\n" + strings.Join(rowOf(i), ","))
				}
				c := ecsctl(t, server.URL)("batch " + command + " --csv --fields price " + args)
				c.Stdin = input
				table, _ := c.StdoutPipe()
				if err := c.Start(); err != nil {
					t.Fatal(err)
				}
				// The peak that wait4 reports would include the memory of this process.
				peak := peakWhileReading(t, table, rows, func() (kib int) {
					status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Process.Pid))
					_, value, _ := strings.Cut(string(status), "VmHWM:")
					fmt.Sscan(value, &kib)
					return kib << 10
				})
				if err := c.Wait(); err != nil {
					t.Fatal(err)
				}
				return peak
			})
		})
	}
}

// A control node has the batch itself in memory, so this measures what a download adds to its live heap.
func TestTheHeapForADownloadStaysFlat(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // the second one empties the pools
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	staysFlat(t, func(rows int) int {
		w := apitest.BatchWorld(t)
		b, err := w.Client().StreamBatch(t.Context(), api.BatchRequest{Task: api.TaskRequest{Image: "image"}, Parallel: 1, Columns: columns}, func(yield func(api.BatchItem) bool) {
			for i := range rows {
				if !yield(api.BatchItem{Row: rowOf(i)}) {
					return
				}
			}
		}, "")
		if err != nil {
			t.Fatal(err)
		}
		w.Do(http.MethodPost, "/v2/batches/"+b.ID+"/cancel", "") // this gives every item a result
		w.Do(http.MethodGet, "/v2/batches/"+b.ID+"?wait=1m", "")
		before := heap()
		return peakWhileReading(t, w.SignedIn("alice").Download("/ui/batches/"+b.ID+"/results.csv"), rows, heap) - before
	})
}
