// Package templates builds the templates of E2B's clients.
package templates
