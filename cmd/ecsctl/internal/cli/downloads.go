package cli

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ecs/proto/api"
)

// Without a terminal, a download gets its first line after sayImageAfter, so that a short one leaves none in a script's
// log. Further lines follow every sayImageEvery.
const sayImageAfter, sayImageEvery = 2 * time.Second, 10 * time.Second

// downloads has the tasks of a command that wait for their images.
type downloads struct {
	mu  sync.Mutex // also held during the output, so that an older status cannot replace a newer one
	of  map[string]api.ImageProgress
	due time.Time // of the next line
}

// ShowImage shows on stderr how far a task's image has come: in the status line of a terminal, and otherwise in a line
// now and then. nil means that the task does not wait for it. Of several tasks, the one that is furthest behind is shown.
func (c *Console) ShowImage(id string, p *api.ImageProgress) {
	d := &c.downloads
	d.mu.Lock()
	defer d.mu.Unlock()
	switch _, waited := d.of[id]; {
	case p == nil && !waited:
		return // the status line may be in use for something else
	case p == nil:
		delete(d.of, id)
	case len(d.of) == 0:
		d.of, d.due = map[string]api.ImageProgress{id: *p}, time.Now().Add(sayImageAfter)
	default:
		d.of[id] = *p
	}
	if c.ShowsStatus() {
		c.Status(d.lineLocked())
	} else if p != nil && !time.Now().Before(d.due) {
		d.due = time.Now().Add(sayImageEvery)
		c.Say("%s", d.lineLocked())
	}
}

func (d *downloads) lineLocked() string {
	if len(d.of) == 0 {
		return ""
	}
	last := slices.MinFunc(slices.Sorted(maps.Keys(d.of)), func(a, b string) int { return d.of[a].Percent() - d.of[b].Percent() })
	if len(d.of) == 1 {
		return "getting the image: " + d.of[last].String()
	}
	return fmt.Sprintf("getting the images of %d tasks; the slowest: %s", len(d.of), d.of[last])
}
