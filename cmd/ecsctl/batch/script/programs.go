package script

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"ecs/internal/lazy"
)

// language describes the programs that take code of one kind as an argument.
type language struct {
	names string // separated by spaces, and without a version
	// flag matches the flag that comes before the code, also at the beginning of a word. Without one, the code is
	// the first operand.
	flag    func() *regexp.Regexp
	special string // what is interpreted between double quotes, besides the quote and the backslash
	safe    string // the arguments that pass the value %s as data
	isShell bool
}

var shell = &language{names: "sh ash bash rbash dash hush zsh ksh mksh yash posh", safe: `-c '... "$1"' sh %s`, isShell: true}

var database = &language{names: "psql mysql mariadb duckdb", flag: flag(`-c|-e|--command|--execute`),
	safe: `with %s in a variable of the database's client`}

var languages = []*language{
	shell,
	database,
	{names: "su runuser flock", flag: flag(`-l?c|--command`), safe: `-c '... "$VALUE"' with -e VALUE=%s from a --table`, isShell: true},
	{names: "fish csh tcsh", flag: flag(`-[a-z]*c|--command`), special: "$`!", safe: `-c '... "$argv[1]"' %s`},
	{names: "python pypy", flag: flag(`-[bBdEiIOPqsSuv]*c`), safe: `-c 'import sys; ... sys.argv[1]' %s`},
	{names: "node nodejs bun", flag: flag(`-pe|-e|-p|--eval|--print`), safe: `-e '... process.argv[1]' -- %s`},
	{names: "deno", flag: flag(`eval`), safe: `eval '... Deno.args[0]' %s`},
	{names: "perl", flag: flag(`-[alnpstw0-9]*[eE]`), special: "$@", safe: `-e '... $ARGV[0]' -- %s`},
	{names: "ruby", flag: flag(`-[alnpsw]*e`), special: "#", safe: `-e '... ARGV[0]' -- %s`},
	{names: "php", flag: flag(`-r`), special: "$", safe: `-r '... $argv[1]' -- %s`},
	{names: "R Rscript", flag: flag(`-e`), safe: `-e '... tail(commandArgs(), 1)' --args %s`},
	{names: "julia", flag: flag(`-e|-E|--eval`), special: "$", safe: `-e '... ARGS[1]' -- %s`},
	{names: "lua luajit", flag: flag(`-e`), safe: `script.lua %s`},
	{names: "pwsh powershell", flag: flag(`-[cC]ommand|-c`), special: "$`", safe: `-File script.ps1 %s`},
	{names: "jq", safe: `--arg value %s '... $value'`},
	{names: "awk gawk mawk nawk", safe: `-v value=%s '... value'`},
}

func flag(spellings string) func() *regexp.Regexp { return lazy.Regexp(`^(?:` + spellings + `)=?`) }

// joinsWords are the programs that give their arguments to a shell as one script.
var joinsWords = []string{"eval", "let", "trap", "ssh", "watch"}

var (
	// isWrapper matches what may stand before the name of the program that a command runs.
	isWrapper = lazy.Regexp(`^(\w+=|-|\d)|^([{!]|if|then|elif|else|while|until|do|time|exec|command|builtin|env|sudo|busybox|timeout|nice|nohup)$`)
	// isFile matches the name of a program's file. The flags after it are its own, and not the interpreter's.
	isFile = lazy.Regexp(`^[\w/.-]+\.[a-zA-Z]+$`)
	// filterValues says how many values the flags of awk and jq take.
	filterValues = map[string]int{"-v": 1, "-F": 1, "--indent": 1, "--arg": 2, "--argjson": 2, "--slurpfile": 2, "--rawfile": 2}
)

// programOf returns the interpreter that a word names. Its language is nil if there is none.
func programOf(word string) program {
	_, name := path.Split(word)
	for _, l := range languages {
		if slices.Contains(strings.Fields(l.names), strings.TrimRight(name, "0123456789.")) {
			return program{name, l}
		}
	}
	return program{}
}

// withoutWrappers returns the name and the arguments of the program that a command runs.
func withoutWrappers(words []string) (name string, args []string) {
	for i, word := range words {
		_, name := path.Split(word)
		if !isWrapper().MatchString(word) && !isWrapper().MatchString(name) {
			return name, words[i+1:]
		}
	}
	return "", nil
}

// readsCodeFromStdin reports whether a command runs what it gets through a pipe or a here-document.
func readsCodeFromStdin(words []string) bool {
	name, args := withoutWrappers(words)
	p := programOf(name)
	if p.language == nil {
		return name == "." || name == "source" || name == "ssh"
	}
	if codes, _ := p.split(args); codes != nil {
		return false
	}
	hasFile := slices.ContainsFunc(args, func(arg string) bool { return !strings.HasPrefix(arg, "-") && arg != "pipefail" })
	return !hasFile || p.language == database || slices.Contains(args, "-") || slices.Contains(args, "-s")
}

// split returns the arguments that are code. For a shell, it also returns the arguments of that code.
func (l *language) split(args []string) (codes, rest []string) {
	switch {
	case l == shell:
		return shellScript(args)
	case l.flag == nil:
		return firstOperand(args), nil
	}
	return l.afterFlags(args), nil
}

// shellScript returns the first operand of a shell that has the option -c, and what follows it.
func shellScript(args []string) (codes, rest []string) {
	hasScript := false
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "--rcfile" || arg == "--init-file":
			i++
		case strings.HasPrefix(arg, "--"):
		case strings.HasPrefix(arg, "-") || strings.HasPrefix(arg, "+"):
			hasScript = hasScript || strings.Contains(arg, "c")
			i += strings.Count(strings.ToLower(arg), "o")
		case hasScript:
			return args[i : i+1], args[i+1:]
		default:
			return nil, nil
		}
	}
	return nil, nil
}

func firstOperand(args []string) []string {
	for i := 0; i < len(args); i += 1 + filterValues[args[i]] {
		if args[i] == "-f" || args[i] == "--from-file" {
			return nil
		}
		if !strings.HasPrefix(args[i], "-") {
			return args[i : i+1]
		}
	}
	return nil
}

func (l *language) afterFlags(args []string) (codes []string) {
	takesOperands := l == database || l.isShell // such as the name of a database or a user
	for i := 0; i < len(args); i++ {
		arg := args[i]
		found := l.flag().FindString(arg)
		mayBeAValue := i > 0 && strings.HasPrefix(args[i-1], "-") && args[i-1] != "--" && !isFile().MatchString(arg)
		switch {
		case found != "" && found != arg:
			codes = append(codes, arg[len(found):])
		case found != "" && i+1 < len(args):
			i++
			codes = append(codes, args[i])
		case takesOperands:
		case arg == "-m", programOf(arg).language != nil, !strings.HasPrefix(arg, "-") && !mayBeAValue:
			return codes
		}
	}
	return codes
}
