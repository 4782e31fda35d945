package yamlfile

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"
)

// toUTF8 returns the text with LF line ends and without byte order marks.
func (p *parser) toUTF8(data []byte) ([]byte, error) {
	// Without a byte order mark, the first character is ASCII, and its zero byte shows the order.
	switch {
	case len(data) < 2:
	case data[0] == 0xfe && data[1] == 0xff, data[0] == 0:
		data = fromUTF16(data, binary.BigEndian)
	case data[0] == 0xff && data[1] == 0xfe, data[1] == 0:
		data = fromUTF16(data, binary.LittleEndian)
	}
	data = bytes.TrimLeft(data, "\ufeff")
	for _, lineEnd := range []string{"\r\n", "\r", "\n\ufeff"} { // concatenated files have a mark at the start of each
		if bytes.Contains(data, []byte(lineEnd)) {
			data = bytes.ReplaceAll(data, []byte(lineEnd), []byte("\n"))
		}
	}
	number := 0
	for line := range bytes.Lines(data) {
		number++
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return nil, p.errorf(number, "the text is neither valid UTF-8 nor UTF-16: save the file as UTF-8")
		}
	}
	return data, nil
}

// fromUTF16 ends its result with a zero byte where the input is invalid, so that the caller finds the line.
func fromUTF16(data []byte, order binary.ByteOrder) []byte {
	text := make([]byte, 0, len(data)/2)
	for ; len(data) >= 2; data = data[2:] {
		r := rune(order.Uint16(data))
		if utf16.IsSurrogate(r) {
			if len(data) < 4 {
				break
			}
			data = data[2:]
			if r = utf16.DecodeRune(r, rune(order.Uint16(data))); r == utf8.RuneError {
				break
			}
		}
		text = utf8.AppendRune(text, r)
	}
	if len(data) > 0 {
		return append(text, 0)
	}
	return text
}
