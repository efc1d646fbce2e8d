package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// laggingSource has a local view, and the one that group 0 would give. Without the latter, there is no quorum.
type laggingSource struct {
	Source
	local, synced *View
	syncs         int
}

func (s *laggingSource) View() *View { return s.local }

func (s *laggingSource) Sync(context.Context) (*View, error) {
	s.syncs++
	if s.synced == nil {
		return nil, errors.New("no quorum")
	}
	return s.synced, nil
}

func TestANodeServesOnlyWhenItKnowsThatTheLevelIsReached(t *testing.T) {
	unknown := new(View)
	below, reached := &View{ClusterID: ident.New(), Format: format.Serving - 1}, &View{ClusterID: ident.New(), Format: format.Serving}
	for name, c := range map[string]struct {
		source  laggingSource
		refusal string
	}{
		"reached, without a quorum": {laggingSource{local: reached}, ""},
		"just finalized elsewhere":  {laggingSource{local: below, synced: reached}, ""},
		"just started":              {laggingSource{local: unknown, synced: reached}, ""},
		"below":                     {laggingSource{local: below, synced: below}, "objstore admin upgrade finalize"},
		"below, without a quorum":   {laggingSource{local: below}, "objstore admin upgrade finalize"},
		"below, just started":       {laggingSource{local: unknown, synced: below}, "objstore admin upgrade finalize"},
		"unknown":                   {laggingSource{local: unknown}, ErrLevelUnknown.Error()},
	} {
		err := RequireServing(t.Context(), &c.source)
		if c.refusal == "" && err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if c.refusal != "" && (!oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: got %v, expected %q", name, err, c.refusal)
		}
		if c.source.local == reached && c.source.syncs > 0 {
			t.Errorf("%s: a serving node asked group 0", name)
		}
	}
}
