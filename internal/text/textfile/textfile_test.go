package textfile

import (
	"strings"
	"testing"
	"unicode/utf16"
)

func TestMarkedEncodingsAreDecoded(t *testing.T) {
	const text = "name: zürich 𝄞\n"
	little, big := []byte{0xff, 0xfe}, []byte{0xfe, 0xff}
	for _, unit := range utf16.Encode([]rune(text)) {
		little, big = append(little, byte(unit), byte(unit>>8)), append(big, byte(unit>>8), byte(unit))
	}
	for name, file := range map[string][]byte{"plain": []byte(text), "marked": []byte("\ufeff" + text), "UTF-16LE": little, "UTF-16BE": big} {
		if got, err := Decode(file); err != nil || string(got) != text {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, text)
		}
	}
	if got, err := Decode(nil); err != nil || len(got) != 0 {
		t.Errorf("got %q, %v for an empty file", got, err)
	}
}

func TestAnUnmarkedEncodingIsNamedWithItsLine(t *testing.T) {
	_, err := Decode([]byte("a: 1\nname: z\xfcrich\n"))
	if err == nil || !strings.Contains(err.Error(), "line 2") || !strings.Contains(err.Error(), "0xfc") || !strings.Contains(err.Error(), "save it as UTF-8") {
		t.Errorf("got %v, want the line and the remedy", err)
	}
}
