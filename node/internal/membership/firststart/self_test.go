package firststart

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"objstore/internal/test/testport"
)

func TestAJoinThroughTheOwnAddressIsRefusedAtOnce(t *testing.T) {
	for _, c := range []struct {
		member, listener string
		own              bool
	}{
		{"n2:1", "127.0.0.2:9002", true}, // as advertised
		{"127.0.0.2:9002", "127.0.0.2:9002", true},
		{"localhost:9002", "[::]:9002", true},
		{"127.0.0.3:9002", "127.0.0.2:9002", false},
		{"127.0.0.2:9012", "[::]:9002", false},
		{"192.0.2.1:9002", "[::]:9002", false},
	} {
		cfg := newConfig(t, "n2")
		cfg.Member, cfg.Listener = c.member, netip.MustParseAddrPort(c.listener)
		_, err := start(t.Context(), cfg) // without a token, it dials nothing
		if refused := strings.Contains(err.Error(), "own internode address"); refused != c.own {
			t.Errorf("--join %s on %s: %v", c.member, c.listener, err)
		}
	}
}

type writerFunc func(line string)

func (f writerFunc) Write(b []byte) (int, error) {
	f(string(b))
	return len(b), nil
}

func TestAJoinThroughADeadMemberRepeatsTheCause(t *testing.T) {
	cfg := newMember(t, false).invite(newConfig(t, "n2"))
	cfg.Member = testport.Reserve(t)
	ctx, cancel := context.WithTimeout(t.Context(), attemptTimeout)
	defer cancel()
	causes := 0
	cfg.Log = slog.New(slog.NewTextHandler(writerFunc(func(line string) {
		if strings.Contains(line, "connection refused") && strings.Contains(line, "--join") {
			causes++
			if causes == 2 {
				cancel()
			}
		}
	}), nil))
	_, err := start(ctx, cfg)
	wantError(t, err, "canceled")
}
