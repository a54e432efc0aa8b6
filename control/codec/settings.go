package codec

import (
	"strconv"
	"strings"
	"unicode"

	"ecs/control/codec/strictjson"
)

// maxSetting limits the value of a setting, in bytes.
const maxSetting = 32 << 10

// ParseSettings parses the body of PATCH /v2/cluster/settings, and returns the values as text. The
// value null, which removes a setting, is nil.
func ParseSettings(body []byte) (map[string]*string, error) {
	values := make(map[string]*string)
	err := strictjson.Parse(body, func(o *strictjson.Fields) {
		if len(o.Members) == 0 || len(o.Members) > strictjson.MaxFaults {
			o.Faults.Add("", "", "must have 1 to %d settings to change", strictjson.MaxFaults)
			return
		}
		for _, m := range o.Members {
			o.Take(m.Name)
			text := m.Text
			switch m.Kind {
			case strictjson.Null:
				values[m.Name] = nil
				continue
			case strictjson.Boolean:
				text = strconv.FormatBool(m.Truth)
			case strictjson.Array:
				text = strings.Join(o.Texts(m.Name), ",")
			case strictjson.Object:
				o.Faults.Add(m.Pointer, "", "must be a string, a number, true, false, a list of strings or null")
			}
			if len(text) > maxSetting || strings.ContainsFunc(text, unicode.IsControl) {
				o.Faults.Add(m.Pointer, "", "must be at most %d bytes without control characters", maxSetting)
			}
			values[m.Name] = &text
		}
	})
	return values, err
}
