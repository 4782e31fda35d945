package ui

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// Escaping returns a writer that shows control characters other than line feeds and tabs as \u001b and the like, so that no
// message can send codes to the terminal. JSON keeps its meaning. A write must not end inside a character.
func Escaping(w io.Writer) io.Writer { return escaper{Raw(w)} }

// Raw undoes [Escaping], for output that must arrive unchanged.
func Raw(w io.Writer) io.Writer {
	if e, ok := w.(escaper); ok {
		return e.to
	}
	return w
}

type escaper struct{ to io.Writer }

func (e escaper) Write(text []byte) (int, error) {
	if _, err := e.to.Write(escape(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

func escape(text []byte) (out []byte) {
	for {
		i := bytes.IndexFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' })
		if i < 0 {
			return append(out, text...)
		}
		r, size := utf8.DecodeRune(text[i:])
		out, text = fmt.Appendf(append(out, text[:i]...), `\u%04x`, r), text[i+size:]
	}
}
