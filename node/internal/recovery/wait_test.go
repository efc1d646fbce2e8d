package recovery

import (
	"testing"

	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// A node that was forgotten must keep running, so that the coordinator does not take it for lost.
func TestAWaitingSurvivorIsUnavailableToARunningNode(t *testing.T) {
	newSite(t).with("n1", func(n *Node, _ *survey) {
		handlers := map[wire.Method]wire.Handler{}
		(&waiter{node: n}).serve(func(m wire.Method, _ wire.Role, h wire.Handler) { handlers[m] = h })
		for _, method := range []wire.Method{wire.MethodClusterSync, wire.MethodClusterExec} {
			if handlers[method] == nil {
				t.Fatalf("method %d is unknown, which its caller takes as final", method)
			}
			if _, err := handlers[method](t.Context(), wire.Peer{}, nil); !oerr.Is(err, oerr.Unavailable) {
				t.Errorf("method %d: %v", method, err)
			}
		}
	})
}
