package terminal

import (
	"cmp"
	"strconv"
	"strings"
)

// Style is how text looks. It has only the eight basic colours, which the page shows so that each is
// legible on every background. A program therefore can't hide text by its colour.
type Style struct {
	colour, background           string
	bold, dim, italic, underline bool
}

// colours are in the order of their numbers, whose bits stand for red, green and blue.
var colours = [8]string{"grey", "red", "green", "yellow", "blue", "magenta", "cyan", "white"}

// Class returns the names of the style's CSS classes, or "" for ordinary text.
func (s Style) Class() string {
	var names []string
	add := func(on bool, name string) {
		if on {
			names = append(names, name)
		}
	}
	add(s.colour != "", s.colour)
	add(s.background != "", "on-"+s.background)
	add(s.bold, "bold")
	add(s.dim, "dim")
	add(s.italic, "italic")
	add(s.underline, "underline")
	return strings.Join(names, " ")
}

// apply applies the parameters of an SGR sequence (ECMA-48, with xterm's extended colours).
func (s *Style) apply(parameters string) {
	for rest := strings.Split(parameters, ";"); len(rest) > 0; {
		parts := strings.Split(rest[0], ":")
		rest = rest[1:]
		code, err := strconv.Atoi(cmp.Or(parts[0], "0"))
		if err != nil {
			return // a private sequence that only ends like SGR
		}
		var colour string
		switch {
		case code != 38 && code != 48 && code != 58:
		case len(parts) > 5: // 38:2:space:red:green:blue
			colour, _ = extended(append(parts[1:2], parts[3:]...))
		case len(parts) > 1:
			colour, _ = extended(parts[1:])
		default:
			colour, rest = extended(rest)
		}
		s.set(code, colour)
	}
}

// set applies one code. colour is the argument of the codes 38 and 48, and empty for others.
func (s *Style) set(code int, colour string) {
	switch {
	case code == 0:
		*s = Style{}
	case code == 1:
		s.bold = true
	case code == 2:
		s.dim = true
	case code == 22:
		s.bold, s.dim = false, false
	case code == 3 || code == 23:
		s.italic = code == 3
	case code == 4 || code == 24:
		s.underline = code == 4
	case code == 38 || code == 39:
		s.colour = colour
	case code == 48 || code == 49:
		s.background = colour
	case code >= 30 && code <= 37 || code >= 90 && code <= 97:
		s.colour = colours[code%10]
	case code >= 40 && code <= 47 || code >= 100 && code <= 107:
		s.background = colours[code%10]
	}
}

// extended reads "5, index" or "2, red, green, blue", and returns the nearest basic colour.
func extended(args []string) (colour string, rest []string) {
	number := func(i int) int {
		n, _ := strconv.ParseUint(args[i], 10, 8) // as in a terminal, an invalid number just selects some colour
		return int(n)
	}
	switch {
	case len(args) >= 4 && args[0] == "2":
		return nearest(number(1), number(2), number(3)), args[4:]
	case len(args) < 2 || args[0] != "5":
		return "", nil
	}
	switch n := number(1); {
	case n < 16:
		colour = colours[n%8]
	case n < 232: // a cube with six steps of each component
		colour = nearest((n-16)/36*51, (n-16)/6%6*51, (n-16)%6*51)
	default:
		grey := 8 + 10*(n-232)
		colour = nearest(grey, grey, grey)
	}
	return colour, args[2:]
}

func nearest(red, green, blue int) string {
	high, low := max(red, green, blue), min(red, green, blue)
	if high-low < 40 {
		return colours[7*(high/180)]
	}
	number := 0
	for bit, component := range []int{red, green, blue} {
		if 2*component > high+low {
			number |= 1 << bit
		}
	}
	return colours[number]
}
