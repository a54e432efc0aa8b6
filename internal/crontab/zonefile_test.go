package crontab

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"
)

func TestAZoneFileHasTheRulesOfItsZone(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for name, footer := range map[string]string{
		"UTC": "<UTC>-0:00", "Asia/Tokyo": "<JST>-9:00", "Asia/Kathmandu": "<+0545>-5:45", "Europe/Berlin": "<CET>-1:00",
		"America/St_Johns": "<NST>3:30", "Australia/Lord_Howe": "<+1030>-10:30", "Etc/GMT+5": "<-05>5:00",
	} {
		zone, err := Zone(name)
		if err != nil {
			t.Fatal(err)
		}
		file := ZoneFile(zone)
		read, err := time.LoadLocationFromTZData(name, file)
		if err != nil || !bytes.HasSuffix(file, []byte("\n"+footer+"\n")) || len(file) > 8<<10 {
			t.Fatalf("%s: got %v for %d bytes that end with %q", name, err, len(file), file[len(file)-20:])
		}
		for range 1000 {
			at := time.Date(1850, time.January, 1+rng.IntN(340*365), rng.IntN(24), 0, 0, 0, zone)
			change, _ := at.ZoneBounds()
			for _, at := range []time.Time{at, change, change.Add(-time.Second)} {
				if got, want := clockAt(at.In(read)), clockAt(at.In(zone)); got != want {
					t.Fatalf("%s at %s: got %v, want %v", name, at, got, want)
				}
			}
		}
	}
}
