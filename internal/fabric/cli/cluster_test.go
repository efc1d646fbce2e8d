package cli

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/fabric"
)

// listeningNode answers after its LLDP wait, as a node whose switch sends nothing.
type listeningNode struct{ wait time.Duration }

func (n listeningNode) Call(ctx context.Context, _ string, _, _ any) error {
	select {
	case <-time.After(n.wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (listeningNode) Close() error { return nil }

func TestEveryHostOfALargeClusterGetsItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var names []string
		for i := range 255 {
			names = append(names, fmt.Sprint("n", i))
		}
		dial := func(_ context.Context, name string) (fabric.Remote, error) {
			if name == "n7" {
				return listeningNode{time.Hour}, nil
			}
			return listeningNode{defaultLLDP}, nil
		}
		var out bytes.Buffer
		c := New(Env{Out: &out, Err: &out, System: testSystem(false),
			Nodes: func(context.Context, string, string) ([]string, fabric.Dialer, error) { return names, dial, nil }})
		c.SetArgs([]string{"cluster", "--dir", t.TempDir(), "--json"})
		began := time.Now()
		err := c.ExecuteContext(t.Context())
		if n := strings.Count(out.String(), "deadline exceeded"); n != 1 || time.Since(began) > 10*defaultLLDP {
			t.Errorf("%d hosts timed out, want 1; the check took %v and returned %v", n, time.Since(began), err)
		}
	})
}
