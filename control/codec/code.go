package codec

import (
	"time"

	"ecs/control/codec/strictjson"
	"ecs/proto/api"
)

const maxCodeVariables = 1000

// codeGuesses are the names of other services for the members of a piece of code, like guesses.
var codeGuesses = map[string]string{"envs": meant("env"), "envvars": meant("env"), "contextid": meant("context")}

// ParseCode parses the body of POST /v2/tasks/{id}/code. Package interpreter checks the names in it.
func ParseCode(body []byte) (q api.CodeRequest, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		o.Guesses = codeGuesses
		if o.Member("code") == nil {
			o.Faults.Add(o.At("code"), "", `is required, such as "6 * 7"`)
		}
		q.Code, q.Language, q.Context = o.Text("code"), o.Text("language"), o.Text("context")
		q.Timeout = api.Duration(o.Duration("timeout", time.Millisecond, api.MaxCodeTimeout))
		if env := o.Object("env"); env != nil {
			members := o.Member("env").Members
			if len(members) > maxCodeVariables {
				o.Faults.Add(env.Pointer, "", "must have at most %d variables", maxCodeVariables)
				return
			}
			q.Env = map[string]string{}
			for _, m := range members {
				q.Env[m.Name] = env.Text(m.Name)
			}
		}
	})
	return q, err
}
