package batch

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/internal/lazy"
	"ecs/proto/api"
)

// interpreter is a program that takes code as an argument.
type interpreter struct {
	names string // separated by spaces, and without a version
	// flag matches the flag that comes before the code. Without one, the code is the first argument that is no flag.
	flag func() *regexp.Regexp
	safe string // the arguments that pass the value %s as data
}

var shell = &interpreter{"sh ash bash dash zsh ksh mksh", lazy.Regexp(`^-[a-z]*c[a-z]*$`), `-c '... "$1"' sh %s`}

var interpreters = []*interpreter{
	shell,
	{"fish csh tcsh", lazy.Regexp(`^(-[a-z]*c|--command)$`), `-c '... "$argv[1]"' %s`},
	{"python pypy", lazy.Regexp(`^-[a-zA-Z]*c$`), `-c 'import sys; ... sys.argv[1]' %s`},
	{"node nodejs bun", lazy.Regexp(`^(-e|-p|-pe|--eval|--print)$`), `-e '... process.argv[1]' -- %s`},
	{"deno", lazy.Regexp(`^eval$`), `eval '... Deno.args[0]' %s`},
	{"perl", lazy.Regexp(`^-[a-z0-9]*[eE]$`), `-e '... $ARGV[0]' -- %s`},
	{"ruby", lazy.Regexp(`^-[a-z]*e$`), `-e '... ARGV[0]' -- %s`},
	{"php", lazy.Regexp(`^-r$`), `-r '... $argv[1]' -- %s`},
	{"R Rscript", lazy.Regexp(`^-e$`), `-e '... tail(commandArgs(), 1)' --args %s`},
	{"julia", lazy.Regexp(`^(-e|-E|--eval)$`), `-e '... ARGS[1]' -- %s`},
	{"lua luajit", lazy.Regexp(`^-e$`), `script.lua %s`},
	{"pwsh powershell", lazy.Regexp(`^(?i)-(c|command)$`), `-File script.ps1 %s`},
	{"psql mysql mariadb duckdb", lazy.Regexp(`^(-c|-e|--command|--execute)$`), `with %s in a variable of the database's client`},
	{"jq", nil, `--arg value %s '... $value'`},
	{"awk gawk mawk nawk", nil, `-v value=%s '... value'`},
}

// isScriptFile matches a program in a file. The flags after it are its own, and not the interpreter's.
var isScriptFile = lazy.Regexp(`^[\w/.][\w/.-]*\.(sh|py|[cm]?js|ts|pl|rb|php|R|jl|lua|ps1)$`)

// ofParallel matches the placeholders of GNU parallel for the parts of a path, and for the number of a job.
var ofParallel = lazy.Regexp(`\{(\.|/|//|/\.|#)\}`)

// scripts returns the indexes of the arguments that are code.
func (in *interpreter) scripts(args []string) (indexes []int) {
	for i := 0; i < len(args); i++ {
		word := args[i]
		flag, _, joined := strings.Cut(word, "=")
		switch {
		case in.flag == nil && (word == "-f" || word == "--from-file"), word == "-m", isScriptFile().MatchString(word):
			return indexes
		case in.flag == nil && (word == "-v" || word == "-F"):
			i++
		case in.flag == nil && slices.Contains([]string{"--arg", "--argjson", "--slurpfile", "--rawfile"}, word):
			i += 2
		case in.flag == nil && !strings.HasPrefix(word, "-"):
			return []int{i}
		case in.flag == nil:
		case indexes == nil && len(word) > 2 && !in.flag().MatchString(flag) && in.flag().MatchString(word[:2]): // as in -cprint(1)
			indexes = append(indexes, i)
		case !in.flag().MatchString(flag):
			if indexes != nil { // the arguments for the code begin here
				return indexes
			}
		case joined:
			indexes = append(indexes, i)
		case i+1 < len(args):
			if i++; args[i] == "--" && i+1 < len(args) {
				i++
			}
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// misplaced returns a warning if the values will probably not arrive where the user wants them, and otherwise "".
func (p *plan) misplaced(t *api.TaskRequest) string {
	value, place := "line", p.placeholder
	if p.isTable {
		value, place = "cell", "{column}"
	}
	var command []pattern.Pattern
	for _, word := range t.Entrypoint {
		command = append(command, pattern.ForLine(word, ""))
	}
	command = append(command, p.command...)
	words := fill(command, pattern.Values{})
	for i, word := range words { // a program such as env or timeout may come first
		name := path.Base(word)
		known := slices.IndexFunc(interpreters, func(in *interpreter) bool {
			return slices.Contains(strings.Fields(in.names), strings.TrimRight(name, "0123456789."))
		})
		if known < 0 {
			continue
		}
		in := interpreters[known]
		safe := name + " " + fmt.Sprintf(in.safe, place)
		scripts := in.scripts(words[i+1:])
		for _, at := range scripts {
			switch script, after := command[i+1+at], command[i+2+at:]; {
			case script.IsValue(): // the input is a list of scripts
			case script.Varies():
				return fmt.Sprintf("each %s becomes a part of the script, so %s runs any code in it; the safe form is %s", value, name, safe)
			case in == shell && len(after) > 0 && after[0].Varies() && !strings.Contains(strings.ReplaceAll(script.Prefix(), "${", "$"), "$0"):
				return fmt.Sprintf("the first argument after a shell's script is $0, so the script does not get the %s as $1; write %s", value, safe)
			}
		}
		if scripts != nil { // the rest are its arguments
			break
		}
	}
	if (p.appends || !p.isTable && p.common == len(p.command)) && place != "" && strings.Contains(strings.Join(t.Env, "\n"), place) {
		return place + " is replaced in the command, but stays as it is in a variable"
	}
	if found := ofParallel().FindString(strings.ReplaceAll(strings.Join(words, " "), "${", "")); found != "" {
		return found + " stays as it is, unlike in GNU parallel: a script can take its argument apart, and has the item's number in ECS_ITEM_INDEX"
	}
	if p.isTable && slices.Contains(words, "{}") {
		return "{} stays as it is, because a table has no lines: write {column} for a cell"
	}
	return ""
}
