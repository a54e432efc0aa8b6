package gce

import (
	"encoding/json"
	"fmt"
	"strconv"
)

// typed returns a resource as the client library's type. It does not share memory with it.
func typed[T any](body map[string]any) *T {
	value := new(T)
	text, err := json.Marshal(body)
	if err == nil {
		err = json.Unmarshal(text, value)
	}
	if err != nil {
		panic(fmt.Sprintf("a resource does not fit its type: %v", err)) // It was checked when it came.
	}
	return value
}

// setDefaults sets the fields that are missing.
func setDefaults(body, defaults map[string]any) {
	for key, value := range defaults {
		if _, has := body[key]; !has {
			body[key] = value
		}
	}
}

// require returns an error for the first of the fields that is missing or empty.
func require(body map[string]any, fields ...string) *apiError {
	for _, field := range fields {
		if value := body[field]; value == nil || value == "" {
			return failf(400, "required", "Required field 'resource.%s' not specified", field)
		}
	}
	return nil
}

// objects returns the elements of a list of objects.
func objects(value any) []map[string]any {
	list, _ := value.([]any)
	all := make([]map[string]any, 0, len(list))
	for _, item := range list {
		if object, is := item.(map[string]any); is {
			all = append(all, object)
		}
	}
	return all
}

func interfaces(instance map[string]any) []map[string]any {
	return objects(instance["networkInterfaces"])
}

// number returns a JSON number, or 0.
func number(value any) float64 {
	result, _ := strconv.ParseFloat(fmt.Sprint(value), 64)
	return result
}
