package apps

import (
	"testing"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/testcluster"
)

// startCluster runs `objstore dev` until the test ends.
func startCluster(t *testing.T) *devcluster.State {
	// Presigned requests and curl do not retry, so the server must outwait an overloaded machine.
	return &testcluster.Start(t, &testcluster.Dev{Env: []string{"OBJ_RETRY_DEADLINE=1m"}}).State
}
