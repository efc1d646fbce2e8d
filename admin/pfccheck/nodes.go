// Package pfccheck is pfc-check's way to the nodes of a running cluster: it asks the admin port of any of them, with the
// root credential, and that node passes the questions on. No agent has to run, and no port has to be open between hosts but
// those that the nodes use. It is safe for concurrent use; what it returns is as fabric.Remote says.
//
// It must not import a component: what a node answers is internal/fabric's.
package pfccheck

import (
	"context"
	"fmt"
	"regexp"

	"objstore/admin"
	"objstore/internal/fabric"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// maxAtOnce bounds the requests that one check has under way: an admin port serves 32, and others want to ask it too.
const maxAtOnce = 24

// endpointPrefix matches what admin.Client puts before a node's own message.
var endpointPrefix = regexp.MustCompile(`^https?://\S+: `)

// cause returns why a node did not answer, for a result that names the node itself.
func cause(err error) string {
	return ident.CallCause(endpointPrefix.ReplaceAllString(oerr.Message(err), ""))
}

// Nodes names the nodes of a cluster and reaches them by name. A name that several nodes have is followed by the number.
func Nodes(ctx context.Context, c *admin.Client) ([]string, fabric.Dialer, error) {
	info, err := c.Info(ctx)
	if err != nil {
		return nil, nil, oerr.Wrap("pfccheck.nodes", err)
	}
	count := map[string]int{}
	for _, n := range info.Nodes {
		count[n.Name]++
	}
	var names []string
	ids := map[string]uint32{}
	for _, n := range info.Nodes {
		name := n.Name
		if count[name] > 1 || name == "" {
			name = fmt.Sprintf("%s#%d", name, n.ID)
		}
		names = append(names, name)
		ids[name] = n.ID
	}
	slots := make(chan struct{}, maxAtOnce)
	return names, func(_ context.Context, name string) (fabric.Remote, error) {
		id, there := ids[name]
		if !there {
			return nil, oerr.Errorf("pfccheck.nodes", oerr.InvalidArgument, "no node is called %q: objstore admin info lists them", name)
		}
		return fabric.NewAsked(func(ctx context.Context, q fabric.Question) (fabric.Answer, error) {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
				answer, err := c.Check(ctx, id, q)
				if oerr.Is(err, oerr.Unavailable) || oerr.Is(err, oerr.DeadlineExceeded) {
					err = oerr.Errorf("pfccheck.ask", oerr.KindOf(err), "%s", cause(err))
				}
				return answer, err
			case <-ctx.Done():
				return fabric.Answer{}, oerr.E("pfccheck.ask", oerr.KindOf(ctx.Err()), context.Cause(ctx))
			}
		}), nil
	}, nil
}
