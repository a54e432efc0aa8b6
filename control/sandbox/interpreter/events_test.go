package interpreter

import (
	"bufio"
	"encoding/json"
	"strings"
	"testing"

	"ecs/control/limit"
)

func FuzzEvents(f *testing.F) {
	for _, seed := range []string{"alive\nbegun 1\n7stdout 2\némain 1 1\nab", "error 1 1 1\nabc", "error 1\na", "result 1\na", "stdout -1\n",
		"stdout 9999999\n", "stderr 1\n\xff", "stdout 9000\n" + strings.Repeat("\x00", 9000), strings.Repeat("main\n", 2000)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, answer string) {
		budget := limit.NewBudget(4 * memoryStep)
		held, all := reservation{budget: budget}, collector{held: reservation{budget: budget}}
		for from := bufio.NewReader(strings.NewReader(answer)); ; {
			e, err := readEvent(from, &held)
			if err != nil {
				break
			}
			if text, _ := json.Marshal(strings.Join(e.Fields, "")); 2*len(text) > max(freeMemory, held.size+4) {
				t.Errorf("got a reservation of %d bytes for %d bytes of JSON", held.size, len(text))
			}
			all.add(e)
		}
		held.resize(0)
		all.held.resize(0)
		if !budget.Reserve("", budget.Most()) || len(all.result.Results) > maxResults+1 {
			t.Errorf("got %d results, or memory that is still reserved", len(all.result.Results))
		}
	})
}
