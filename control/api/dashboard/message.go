package dashboard

import "regexp"

// messagePart is a piece of a message of the API. The template "message" shows Text, and then the command or the link.
type messagePart struct{ Text, Command, Batch string }

// markup matches a command between backticks, and the batch that has held up the run of a schedule.
var markup = regexp.MustCompile("`([^`]+)`|[Tt]he earlier batch ([0-9A-Za-z]+)")

// messageParts splits a message after each of its commands and batches.
func messageParts(message string) (parts []messagePart) {
	for {
		at := markup.FindStringSubmatchIndex(message)
		switch {
		case at == nil:
			return append(parts, messagePart{Text: message})
		case at[2] >= 0:
			parts = append(parts, messagePart{Text: message[:at[0]], Command: message[at[2]:at[3]]})
		default:
			parts = append(parts, messagePart{Text: message[:at[4]], Batch: message[at[4]:at[5]]})
		}
		message = message[at[1]:]
	}
}
