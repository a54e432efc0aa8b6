package gce

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// DocumentedRoles reads the table in the section "Roles" of the manual, below the repository's root.
// It returns the roles that the person who deploys needs in the project, for the column "own network",
// "existing subnet" or "Shared VPC". The result suits Config.OperatorRoles.
func DocumentedRoles(root string, column string) ([]string, error) {
	file := filepath.Join(root, "docs", "operate", "gce.md")
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the documented roles: %w", err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Roles\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var all []string
	at := -1
	for line := range strings.Lines(section) {
		cells := strings.Split(line, "|")
		if at < 0 {
			at = slices.IndexFunc(cells, func(cell string) bool { return strings.EqualFold(strings.TrimSpace(cell), column) })
		} else if at < len(cells) && strings.TrimSpace(cells[at]) == "yes" {
			all = append(all, strings.Trim(cells[1], " `"))
		}
	}
	if all == nil {
		return nil, fmt.Errorf("the section Roles of %s has no roles in a column %q", file, column)
	}
	return all, nil
}
