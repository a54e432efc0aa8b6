package docs

import (
	"html"
	"html/template"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/extension"
)

// markdown renders descriptions. Code that names a part of the reference becomes a link to it,
// so that openapi.yaml needs no links that would be dead in other tools.
type markdown struct {
	converter goldmark.Markdown
	links     *strings.Replacer
}

func newMarkdown(anchors map[string]string) markdown {
	var pairs []string
	for name, anchor := range anchors {
		code := "<code>" + html.EscapeString(name) + "</code>"
		pairs = append(pairs, code, `<a href="#`+html.EscapeString(anchor)+`">`+code+"</a>")
	}
	return markdown{goldmark.New(goldmark.WithExtensions(extension.Table)), strings.NewReplacer(pairs...)}
}

// render returns safe HTML, because goldmark leaves out any HTML in the text.
func (m markdown) render(text string) (template.HTML, error) {
	var out strings.Builder
	err := m.converter.Convert([]byte(text), &out)
	return template.HTML(m.links.Replace(strings.TrimSpace(out.String()))), err
}
