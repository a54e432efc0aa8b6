package docs

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// Without follow, an unfinished task answers with status 200 and the output so far.
func TestExamplesAwaitTheEndOfATasksOutput(t *testing.T) {
	request := regexp.MustCompile(`/v2/tasks/.*/output["?].*|client\.Output\(.*\n.*`)
	for _, name := range []string{"examples/tasks.yaml", "../../../docs/clients/http-api.md"} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range request.FindAllString(string(text), -1) {
			if !strings.Contains(found, "follow=true") && !strings.Contains(found, "Follow: true") {
				t.Errorf("%s may print only a part of the output: %s", name, found)
			}
		}
	}
}
