package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"objstore/internal/fabric"
)

// With an unset variable in a script, the verdict and the load test would be those of another cluster.
func TestAnEmptyEndpointDoesNotMeanTheLocalCluster(t *testing.T) {
	errAsked := errors.New("a cluster was asked")
	environment := Env{
		Out:          io.Discard,
		Err:          io.Discard,
		System:       testSystem(true),
		FindsCluster: true,
		Nodes: func(context.Context, string, string) ([]string, fabric.Dialer, error) {
			return nil, nil, errAsked
		},
		Saved: func(context.Context, string, string) (*fabric.SavedResults, error) {
			return nil, errAsked
		},
	}
	for line, want := range map[string]string{
		"cluster --active --endpoint=":   "is empty",
		"cluster --active --dir=":        "is empty",
		"cluster --active --endpoint=h1": errAsked.Error(),
		"cluster --active":               errAsked.Error(),
		"saved --endpoint=":              "is empty",
		"saved --dir=":                   "is empty",
		"saved --dir=d":                  errAsked.Error(),
		"saved":                          errAsked.Error(),
	} {
		command := New(environment)
		command.SetArgs(strings.Fields(line))
		err := command.ExecuteContext(t.Context())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}
