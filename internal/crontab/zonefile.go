package crontab

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"
)

// lastYear is the year up to which a zone file lists the changes of the clocks.
const lastYear = 2200

var zoneFiles sync.Map // by the name of the zone

// clock is a setting of a zone's clocks, which RFC 9636 calls a local time type.
type clock struct {
	name     string
	offset   int // in seconds east of UTC
	isSummer bool
}

func clockAt(t time.Time) clock {
	name, offset := t.Zone()
	return clock{name, offset, t.IsDST()}
}

// ZoneFile returns the rules of a result of Zone in the format of /usr/share/zoneinfo (RFC 9636). Package time does not
// hand out its own copy, and the machine may have none. The caller must not change the result.
func ZoneFile(zone *time.Location) []byte {
	if file, known := zoneFiles.Load(zone.String()); known {
		return file.([]byte)
	}
	file := encodeZone(periodsOf(zone))
	zoneFiles.Store(zone.String(), file)
	return file
}

// periodsOf returns a time before the first change of a zone's clocks, followed by the times of the changes. The last
// period is not in summer time.
func periodsOf(zone *time.Location) []time.Time {
	at := time.Time{}.In(zone)
	periods := []time.Time{at}
	for at.Year() < lastYear || at.IsDST() && at.Year() == lastYear {
		_, end := zoneBounds(at)
		if end.IsZero() {
			break
		}
		if clockAt(end) != clockAt(at) {
			periods = append(periods, end)
		}
		at = end
	}
	return periods
}

// encodeZone returns a file of version 2. Its block for version 1 is empty, as the RFC allows.
func encodeZone(periods []time.Time) []byte {
	clocks := []clock{clockAt(periods[0])}
	var times, indexes, records, names []byte
	for _, start := range periods[1:] {
		c := clockAt(start)
		if !slices.Contains(clocks, c) {
			clocks = append(clocks, c)
		}
		times = binary.BigEndian.AppendUint64(times, uint64(start.Unix()))
		indexes = append(indexes, byte(slices.Index(clocks, c)))
	}
	for _, c := range clocks {
		summer := byte(0)
		if c.isSummer {
			summer = 1
		}
		records = binary.BigEndian.AppendUint32(records, uint32(c.offset))
		records = append(records, summer, byte(len(names)))
		names = append(names, c.name+"\x00"...)
	}
	// musl uses only the footer after the last change, so a zone without summer time depends on it.
	last := clockAt(periods[len(periods)-1])
	sign, minutes := "-", last.offset/60
	if minutes < 0 {
		sign, minutes = "", -minutes
	}
	footer := fmt.Appendf(nil, "\n<%s>%s%d:%02d\n", last.name, sign, minutes/60, minutes%60)
	const emptyBlock = 7 // the bytes of one clock, and of its empty name
	return slices.Concat(zoneHeader(0, 1, 1), make([]byte, emptyBlock),
		zoneHeader(len(indexes), len(clocks), len(names)), times, indexes, records, names, footer)
}

// zoneHeader returns the header of a block without leap seconds and indicators.
func zoneHeader(changes, clocks, nameBytes int) []byte {
	const unused = 15 + 3*4
	header := append([]byte("TZif2"), make([]byte, unused)...)
	for _, count := range []int{changes, clocks, nameBytes} {
		header = binary.BigEndian.AppendUint32(header, uint32(count))
	}
	return header
}
