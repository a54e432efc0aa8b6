package codec

import (
	"encoding/csv"
	"io"
	"iter"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"ecs/control/state"
	"ecs/internal/text"
	"ecs/proto/api"
)

// RenderDay returns a day as the API shows it.
func RenderDay(d state.Day) string { return d.Start().Format(time.DateOnly) }

// RenderUsage returns the usage of an owner on the days from first to last.
func RenderUsage(sn *state.Snapshot, owner string, first, last state.Day, withDays bool) api.OwnerUsage {
	v := api.OwnerUsage{Owner: owner, Name: KeyName(sn, owner), StoredBytes: sn.StoredBy(owner)}
	v.DefaultPauseBytes, _ = sn.Images().UnaskedBytes(owner)
	if c := sn.CeilingsOf(owner); c != nil {
		v.MaxStored = api.Size(c.Stored)
	}
	var days []*state.Usage
	for day := first; day <= last; day++ {
		if u := sn.UsageOf(owner, day); u != nil {
			if days = append(days, u); withDays {
				v.Days = append(v.Days, api.DayUsage{Day: RenderDay(day), UsageFigures: sumOf(u)})
			}
		}
	}
	v.Total = sumOf(days...)
	return v
}

// sumOf adds up days, and converts the state's units to those of the API with six decimal places.
func sumOf(days ...*state.Usage) (f api.UsageFigures) {
	var reservedCPU, usedCPU, reservedMemory, usedMemory, gpus float64
	for _, u := range days {
		f.Tasks, f.Attempts, f.DeletedEarly = f.Tasks+u.Tasks, f.Attempts+u.Attempts, f.DeletedEarly+u.DeletedEarly
		reservedCPU, usedCPU = reservedCPU+float64(u.ReservedCPU), usedCPU+float64(u.UsedCPU)
		reservedMemory, usedMemory = reservedMemory+float64(u.ReservedMemory), usedMemory+float64(u.UsedMemory)
		gpus += float64(u.GPUs)
	}
	gibSeconds := func(mibMillis float64) float64 { return math.Round(mibMillis/1024*1e3) / 1e6 }
	f.ReservedCPUSeconds, f.UsedCPUSeconds = reservedCPU/1e6, usedCPU/1e6
	f.ReservedGiBSeconds, f.UsedGiBSeconds = gibSeconds(reservedMemory), gibSeconds(usedMemory)
	f.GPUSeconds = gpus / 1e3
	return f
}

// WriteUsageCSV writes a row for each owner and day, or with totals one for each owner. The stored bytes
// are only in the row of today, which every owner has, so that each column can be added up.
func WriteUsageCSV(w io.Writer, owners iter.Seq[api.OwnerUsage], today string, totals bool) error {
	out := csv.NewWriter(w)
	whole := func(n int64) string { return strconv.FormatInt(n, 10) }
	decimal := func(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }
	if err := out.Write([]string{"day", "owner", "name", "tasks", "attempts", "reserved_cpu_seconds", "used_cpu_seconds",
		"reserved_memory_gib_seconds", "used_memory_gib_seconds", "deleted_early", "stored_bytes",
		"gpu_seconds"}); err != nil {
		return err
	}
	for o := range owners {
		if totals {
			o.Days = []api.DayUsage{{Day: "total", UsageFigures: o.Total}}
		} else if n := len(o.Days); n == 0 || o.Days[n-1].Day != today {
			o.Days = append(o.Days, api.DayUsage{Day: today})
		}
		for i, d := range o.Days {
			stored := ""
			if i == len(o.Days)-1 {
				stored = whole(o.StoredBytes)
			}
			row := []string{d.Day, textCell(o.Owner), textCell(o.Name), whole(d.Tasks), whole(d.Attempts),
				decimal(d.ReservedCPUSeconds), decimal(d.UsedCPUSeconds), decimal(d.ReservedGiBSeconds),
				decimal(d.UsedGiBSeconds), whole(d.DeletedEarly), stored, decimal(d.GPUSeconds)}
			if err := out.Write(row); err != nil {
				return err
			}
		}
	}
	out.Flush()
	return out.Error()
}

// textCell keeps a spreadsheet from taking a name for a formula, by an apostrophe before it. Some
// spreadsheets begin a new cell at each semicolon, so those parts are protected too.
func textCell(name string) string {
	parts := strings.Split(text.Line(name, text.ControlsAs("\uFFFD")), ";")
	for i, part := range parts {
		start := strings.TrimLeftFunc(part, func(r rune) bool { return unicode.IsSpace(r) || r == '"' })
		if strings.IndexAny(start, "=+-@＝＋－＠") == 0 {
			parts[i] = "'" + part
		}
	}
	return strings.Join(parts, ";")
}
