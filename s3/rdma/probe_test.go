package rdma

import (
	"fmt"
	"strings"
	"testing"
)

func probeBodies() map[string]bool {
	nonce := " " + strings.Repeat("a7", 16)
	connection := Token{Kind: RC, Node: 1, Conn: [16]byte{1}}
	return map[string]bool{
		"0000000000000000:00000000:00000000:0000:000011:1:00000000000000000000ffff0a000002\n": true,

		connection.String():                         true,
		Token{LID: 5}.String():                      true,
		Token{LID: 5, Size: 16}.String() + nonce:    true,
		Token{LID: 5, Size: 16}.String():            false,
		Token{LID: 5}.String() + nonce:              false,
		Token{LID: 5, Size: 1}.String() + " a7":     false,
		Token{LID: 5}.String() + " zz":              false,
		Token{GRH: true, Size: 16}.String() + nonce: false,
		"": false,
	}
}

func TestAProbeNamesNoMemoryExceptANonceOnInfiniBand(t *testing.T) {
	for body, valid := range probeBodies() {
		if _, _, err := parseProbe(body); (err == nil) != valid {
			t.Errorf("%q: %v", body, err)
		}
	}
}

func FuzzParseProbe(f *testing.F) {
	for body := range probeBodies() {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		token, nonce, err := parseProbe(body)
		if err != nil {
			return
		}
		again, same, err := parseProbe(fmt.Sprintf("%s %x", token, nonce))
		if err != nil || again != token || string(same) != string(nonce) || token.Size > 16 {
			t.Errorf("%q gave %v and %x, then %v and %x: %v", body, token, nonce, again, same, err)
		}
	})
}
