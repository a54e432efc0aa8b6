package e2b

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// ParseQuery calls set for each parameter. It joins the values of a repeated one with commas. An error of set completes a
// sentence about the parameter.
func ParseQuery(rawQuery string, set func(name, text string) error) error {
	q, err := url.ParseQuery(rawQuery)
	if err != nil {
		return Invalid("the query string cannot be read: %v", err)
	}
	for name, values := range q {
		if err := set(name, strings.Join(values, ",")); err != nil {
			return Invalid("the parameter %.64s %v", name, err)
		}
	}
	return nil
}

// ParseLimit parses the size of a page, for the function that ParseQuery calls.
func ParseLimit(text string) (int, error) {
	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 || limit > MaxPage {
		return 0, fmt.Errorf("must be a number between 1 and %d", MaxPage)
	}
	return limit, nil
}
