package statuspage

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Result is a raw result, as the API shows it.
type Result struct {
	Probe        int    `json:"probeid"`
	Time         int64  `json:"time"`
	Status       string `json:"status"`
	ResponseTime int64  `json:"responsetime,omitempty"`
	Description  string `json:"statusdesclong"`
}

// Pingdom is a fake of version 3.1 of the API.
type Pingdom struct {
	Token string
	// ReadOnly makes the token one with the access level "Read".
	ReadOnly bool

	mu      sync.Mutex
	last    int
	checks  map[int]object
	status  map[string]string
	results map[string]func(from, to time.Time) []Result
}

// Checks returns what the checks were made with, by name.
func (p *Pingdom) Checks() map[string]map[string]any {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make(map[string]map[string]any)
	for _, c := range p.checks {
		all[c["name"].(string)] = c
	}
	return all
}

// SetStatus sets the status of a check.
func (p *Pingdom) SetStatus(check, status string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.status == nil {
		p.status = make(map[string]string)
	}
	p.status[check] = status
}

// SetResults sets where the results of a check come from.
func (p *Pingdom) SetResults(check string, f func(from, to time.Time) []Result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.results == nil {
		p.results = make(map[string]func(from, to time.Time) []Result)
	}
	p.results[check] = f
}

// ServeHTTP implements http.Handler.
func (p *Pingdom) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	path, ok := strings.CutPrefix(r.URL.Path, "/api/3.1/")
	kind, id, _ := strings.Cut(path, "/")
	number, _ := strconv.Atoi(id)
	switch {
	case !ok:
		refuse(w, http.StatusNotFound, "No such path")
	case r.Header.Get("Authorization") != "Bearer "+p.Token:
		refuse(w, http.StatusUnauthorized, "Invalid token")
	case p.ReadOnly && r.Method != http.MethodGet:
		refuse(w, http.StatusForbidden, "Insufficient permissions")
	case kind == "checks" && id == "" && r.Method == http.MethodGet:
		p.list(w)
	case kind == "checks" && id == "" && r.Method == http.MethodPost:
		p.put(w, r, 0)
	case p.checks[number] == nil:
		refuse(w, http.StatusNotFound, "Invalid check identifier")
	case kind == "checks" && r.Method == http.MethodPut:
		p.put(w, r, number)
	case kind == "checks" && r.Method == http.MethodDelete:
		delete(p.checks, number)
		answer(w, http.StatusOK, object{"message": "Deletion of check was successful!"})
	case kind == "results" && r.Method == http.MethodGet:
		p.show(w, r, number)
	default:
		refuse(w, http.StatusMethodNotAllowed, "Method not allowed")
	}
}

func refuse(w http.ResponseWriter, status int, text string) {
	answer(w, status, object{"error": object{"statuscode": status, "statusdesc": http.StatusText(status), "errormessage": text}})
}

func (p *Pingdom) list(w http.ResponseWriter) {
	checks := []object{}
	for id, c := range p.checks {
		status := p.status[c["name"].(string)]
		if status == "" {
			status = "up"
		}
		checks = append(checks, object{"id": id, "name": c["name"], "type": c["type"], "hostname": c["host"],
			"resolution": c["resolution"], "status": status, "created": 1})
	}
	answer(w, http.StatusOK, object{"checks": checks, "counts": object{"total": len(checks)}})
}

// put creates a check, or changes one if id is not 0.
func (p *Pingdom) put(w http.ResponseWriter, r *http.Request, id int) {
	kinds := map[string]any{"name!": "", "host!": "", "resolution": 1, "url": "", "encryption": true, "port": 1, "auth": "",
		"postdata": "", "requestheaders": []string{}}
	if id == 0 {
		kinds["type!"] = ""
	}
	body, err := read(r, kinds)
	if err == nil {
		err = checked(body)
	}
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	if id != 0 {
		for name, value := range body {
			p.checks[id][name] = value
		}
		answer(w, http.StatusOK, object{"message": "Modification of check was successful!"})
		return
	}
	if p.checks == nil {
		p.checks = make(map[int]object)
	}
	p.last++
	p.checks[p.last] = body
	answer(w, http.StatusOK, object{"check": object{"id": p.last, "name": body["name"]}})
}

// checked returns an error for values that are not documented.
func checked(body object) error {
	if minutes := body["resolution"]; !slices.Contains([]any{1.0, 5.0, 15.0, 30.0, 60.0}, minutes) {
		return fmt.Errorf("resolution is %v", minutes)
	}
	if host := body["host"].(string); host == "" || strings.ContainsAny(host, "/:") {
		return fmt.Errorf("host is %q", host)
	}
	if path := body["url"].(string); !strings.HasPrefix(path, "/") {
		return fmt.Errorf("url is %q", path)
	}
	headers, _ := body["requestheaders"].([]any)
	if len(headers) > 1 {
		return fmt.Errorf("requestheaders has %d elements", len(headers))
	}
	return nil
}

func (p *Pingdom) show(w http.ResponseWriter, r *http.Request, id int) {
	numbers := make(map[string]int)
	for name, fallback := range map[string]int{"from": 0, "to": 0, "limit": 1000, "offset": 0} {
		numbers[name] = fallback
		if text := r.URL.Query().Get(name); text != "" {
			n, err := strconv.Atoi(text)
			if err != nil {
				refuse(w, http.StatusBadRequest, name+" is not an integer")
				return
			}
			numbers[name] = n
		}
	}
	if numbers["offset"] > 43200 {
		refuse(w, http.StatusBadRequest, "offset is too large")
		return
	}
	shown := []Result{}
	if f := p.results[p.checks[id]["name"].(string)]; f != nil {
		shown = f(time.Unix(int64(numbers["from"]), 0), time.Unix(int64(numbers["to"]), 0))
	}
	slices.SortFunc(shown, func(a, b Result) int { return int(b.Time - a.Time) }) // the newest first
	shown = shown[min(numbers["offset"], len(shown)):]
	shown = shown[:min(numbers["limit"], 1000, len(shown))]
	answer(w, http.StatusOK, object{"activeprobes": []int{1}, "results": shown})
}
