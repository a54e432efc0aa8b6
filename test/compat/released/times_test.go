package released

import (
	"regexp"
	"time"
)

var moment = regexp.MustCompile(`"20\d\d-\d\d-\d\dT[0-9:.]+Z"`)

func parseMoment(quoted []byte) (at time.Time) {
	if err := at.UnmarshalJSON(quoted); err != nil {
		panic(err) // the pattern matches only valid times
	}
	return at
}

// pastMoment leaves out deadlines, which lie in the future.
var pastMoment = regexp.MustCompile(`"(?:submitted_at|started|finished_at)": *(` + moment.String() + `)`)

// lastMoment returns the time of the latest event in a JSON text.
func lastMoment(text []byte) (last time.Time) {
	for _, match := range pastMoment.FindAllSubmatch(text, -1) {
		if at := parseMoment(match[1]); at.After(last) {
			last = at
		}
	}
	return last
}
