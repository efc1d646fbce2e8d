package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTrustedProxiesAreAddressesOrNetworks(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "[]",
		"10.0.0.5":                      "[10.0.0.5/32]",
		" 10.0.0.0/29, FD00::1 ,":       "[10.0.0.0/29 fd00::1/128]",
		"10.0.0.5 10.0.0.6\n[::1]":      "[10.0.0.5/32 10.0.0.6/32 ::1/128]",
		"::ffff:10.0.0.5":               "[10.0.0.5/32]",
		"0.0.0.0/0":                     "list only the proxies",
		"::/0":                          "list only the proxies",
		"0.0.0.0":                       "list only the proxies",
		"10.0.0.5/24":                   "use 10.0.0.5 for the proxy, or 10.0.0.0/24",
		"lb.example.net":                "without a name or port",
		"10.0.0.5:443":                  "without a name or port",
		"any":                           "IP address or network",
		strings.Repeat("10.0.0.5,", 65): "more than 64",
	} {
		networks, err := ParseProxies(text)
		if got := fmt.Sprint(networks, err); !strings.Contains(got, want) || (err == nil) != strings.HasPrefix(want, "[") {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func FuzzParseProxies(f *testing.F) {
	f.Add("10.0.0.5, fd00::/64 [::1]")
	f.Fuzz(func(t *testing.T, text string) {
		networks, _ := ParseProxies(text)
		for _, network := range networks {
			if network.Bits() <= 0 || network != network.Masked() || network.Addr().Is4In6() {
				t.Errorf("%q gives %v", text, network)
			}
		}
	})
}
