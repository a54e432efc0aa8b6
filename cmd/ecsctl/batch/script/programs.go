package script

import (
	"cmp"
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
	flag        func() *regexp.Regexp
	valued      string // a regular expression for the flags whose value is the next argument
	special     string // what is interpreted between double quotes, besides the quote and the backslash
	safe        string // the arguments that pass the value {} as data
	instead     string // a whole command that does so, if arguments can't
	isShell     bool
	isQuery     bool // it has no functions that run commands
	hasOperands bool // operands, such as the name of a database or a user, may come before the flag
	slashes     bool // comments begin with //
}

const shellWithArgument = `sh -c '... "$1"' sh {}`

// These are the languages that have rules of their own.
var (
	shell = &language{names: "sh ash bash rbash dash hush zsh ksh mksh yash posh", valued: `-\w*[oO]`,
		safe: `-c '... "$1"' sh {}`, isShell: true}
	eval   = &language{names: "eval let trap", instead: shellWithArgument, isShell: true}
	source = &language{names: ". source", instead: shellWithArgument, isShell: true}
	env    = &language{names: "env", flag: lazy.Regexp(`^(?:-[iv]*S|--split-string)=?`), safe: `PROGRAM {}`, isShell: true}
	watch  = &language{names: "watch", valued: `-\w*[nq]|--interval`, safe: `-x PROGRAM {}`, isShell: true}
	ssh    = &language{names: "ssh", valued: `-[46AaCfGgKkMNnqsTtVvXxYy]*[BbcDEeFIiJLlmOoPpQRSWw]`,
		instead: `sh -c 'printf %s "$1" | ssh HOST "$2"' sh {} 'value=$(cat); ... "$value"'`, isShell: true}
	su = &language{names: "su runuser", flag: lazy.Regexp(`^(?:-[flmpP]*c|--command)=?`),
		safe: `USER -c '... "$1"' -- sh {}`, isShell: true, hasOperands: true}
	database = &language{names: "psql mysql mariadb duckdb", flag: lazy.Regexp(`^(?:-c|-e|--command|--execute)=?`),
		safe: `with {} in a variable of the database's client`, isQuery: true, hasOperands: true}
	sqlite = &language{names: "sqlite", valued: `--?(?:cmd|init|newline|nullvalue|separator)`,
		instead: `python3 -c 'import sqlite3, sys; ... execute("... ?", sys.argv[1:])' {}`, isQuery: true}
)

var languages = []*language{
	shell, eval, source, env, watch, ssh, su, database, sqlite,
	{names: "flock", flag: lazy.Regexp(`^(?:-c|--command)=?`), safe: `FILE ` + shellWithArgument, isShell: true, hasOperands: true},
	{names: "script", flag: lazy.Regexp(`^(?:-[aefq]*c|--command)=?`), instead: `env VALUE={} script -c '... "$VALUE"'`, isShell: true, hasOperands: true},
	{names: "fish csh tcsh", flag: lazy.Regexp(`^(?:-[a-z]*c|--command)=?`), special: "$`!", safe: `-c '... "$argv[1]"' {}`},
	{names: "python pypy", flag: lazy.Regexp(`^(?:-[bBdEiIOPqsSuv]*c)=?`), valued: `-[WX]`, safe: `-c 'import sys; ... sys.argv[1]' {}`},
	{names: "node nodejs bun", flag: lazy.Regexp(`^(?:-pe|-e|-p|--eval|--print)=?`), safe: `-e '... process.argv[1]' -- {}`, slashes: true},
	{names: "deno", flag: lazy.Regexp(`^(?:eval)=?`), safe: `eval '... Deno.args[0]' {}`, slashes: true},
	{names: "perl", flag: lazy.Regexp(`^(?:-[alnpstw0-9]*[eE])=?`), special: "$@", safe: `-e '... $ARGV[0]' -- {}`},
	{names: "ruby", flag: lazy.Regexp(`^(?:-[alnpsw]*e)=?`), special: "#", safe: `-e '... ARGV[0]' -- {}`},
	{names: "php", flag: lazy.Regexp(`^(?:-r)=?`), special: "$", safe: `-r '... $argv[1]' -- {}`, slashes: true},
	{names: "R Rscript", flag: lazy.Regexp(`^(?:-e)=?`), safe: `-e '... tail(commandArgs(), 1)' --args {}`},
	{names: "julia", flag: lazy.Regexp(`^(?:-e|-E|--eval)=?`), special: "$", safe: `-e '... ARGS[1]' -- {}`},
	{names: "lua luajit", flag: lazy.Regexp(`^(?:-e)=?`), safe: `script.lua {}`},
	{names: "pwsh powershell", flag: lazy.Regexp(`^(?:-[cC]ommand|-c)=?`), special: "$`", safe: `-File script.ps1 {}`},
	{names: "jq", valued: `--indent`, safe: `--arg value {} '... $value'`, isQuery: true},
	// awk -v would interpret the backslashes of a value.
	{names: "awk gawk mawk nawk", valued: `-[vF]`, instead: `env VALUE={} awk '... ENVIRON["VALUE"]'`},
}

var (
	// isWrapper matches what may stand before the name of the program that a command runs.
	isWrapper = lazy.Regexp(`^(\w+=|-|\d)|^([{!]|if|then|elif|else|while|until|do|time|exec|command|builtin|env|sudo|doas|` +
		`busybox|timeout|nice|ionice|nohup|setsid|stdbuf|xargs)$`)
	// wrapsWithValue matches the same, if the next word belongs to it.
	wrapsWithValue = lazy.Regexp(`^(-[ugsCDI]|--user|--group|--signal|chroot|gosu|su-exec)$`)
	// isFile matches the name of a program's file. The flags after it are its own, and not the interpreter's.
	isFile     = lazy.Regexp(`^[\w/.-]+\.[a-zA-Z]+$`)
	scriptFlag = lazy.Regexp(`^-[elux]*c$`)

	// beforeCommand lists the words after which programs such as find have a command.
	beforeCommand = []string{"-exec", "-execdir", "--", "run"}
	takeTwoValues = []string{"--arg", "--argjson", "--slurpfile", "--rawfile"}
	namesOfStdin  = []string{"-", "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0"}
)

// programOf returns the interpreter that a word names. Its language is nil if there is none.
func programOf(word string) program {
	_, name := path.Split(word)
	if name == "script" && word != name && word != "/usr/bin/script" { // it is the user's own
		return program{}
	}
	for _, l := range languages {
		if slices.Contains(strings.Fields(l.names), cmp.Or(strings.TrimRight(name, "0123456789."), name)) {
			return program{name, l}
		}
	}
	return program{}
}

// programAt returns the index of the program that a command runs, or the number of words if there is none.
func programAt(words []string) int {
	for i := 0; i < len(words); i++ {
		switch _, name := path.Split(words[i]); {
		case wrapsWithValue().MatchString(name):
			i++
		case !isWrapper().MatchString(words[i]) && !isWrapper().MatchString(name):
			return i
		}
	}
	return len(words)
}

// withoutWrappers returns the name and the arguments of the program that a command runs.
func withoutWrappers(words []string) (name string, args []string) {
	at := programAt(words)
	if at == len(words) {
		return "", nil
	}
	return path.Base(words[at]), words[at+1:]
}

// cutFlags divides arguments before the first operand.
func (l *language) cutFlags(args []string) (flags, operands []string) {
	valued := regexp.MustCompile(`^(?:` + l.valued + `)$`)
	at := 0
	for ; at < len(args) && strings.HasPrefix(args[at], "-") && args[at] != "-"; at++ {
		if slices.Contains(takeTwoValues, args[at]) {
			at += 2
		} else if valued.MatchString(args[at]) {
			at++
		}
	}
	at = min(at, len(args))
	return args[:at], args[at:]
}

// runsStdin reports whether a program that has no code among its arguments runs what it gets through stdin.
func (l *language) runsStdin(args []string) bool {
	flags, operands := l.cutFlags(args)
	switch {
	case l == ssh, l == su, l == database, l == sqlite, l == shell && slices.Contains(flags, "-s"):
		return true
	case len(operands) > 0:
		return slices.Contains(namesOfStdin, operands[0])
	}
	return l == shell || l.flag != nil
}

// split returns the arguments that are code. For a shell, it also returns the arguments of that code.
func (l *language) split(args []string) (codes, rest []string) {
	flags, operands := l.cutFlags(args)
	has := func(spellings ...string) bool {
		return slices.ContainsFunc(flags, func(f string) bool { return slices.Contains(spellings, f) })
	}
	switch {
	case l == shell:
		return shellScript(args)
	case l.flag != nil:
		return l.afterFlags(args), nil
	case len(operands) == 0, l == source, l == watch && has("-x", "--exec"):
		return nil, nil
	case l == ssh, l == sqlite: // the first operand is the host or the database
		_, operands = l.cutFlags(operands[1:])
	case has("-f", "--from-file"):
		return nil, nil
	case !l.isShell:
		operands = operands[:1]
	}
	if l.isShell && len(operands) > 0 {
		return []string{strings.Join(operands, " ")}, nil
	}
	return operands, nil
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

func (l *language) afterFlags(args []string) (codes []string) {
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
		case l.hasOperands:
		case arg == "-m", programOf(arg).language != nil, !strings.HasPrefix(arg, "-") && !mayBeAValue:
			return codes
		}
	}
	return codes
}
