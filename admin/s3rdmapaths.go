package admin

import (
	"fmt"
	"strings"
)

// S3RDMAPaths says whether clients answer on a port. A self-test cannot show that, because its
// packets never leave the adapter.
type S3RDMAPaths struct {
	// CutOff means that neither clients nor the ports of other nodes answer on the port.
	CutOff bool `json:"cut_off,omitempty"`
	// Silent means CutOff or, if no other node can be asked, that no client answers on the port, and
	// that one which used to has failed a retest here while it answered on another port. Releases up
	// to 0.4 also set it after any three clients have failed.
	Silent    bool     `json:"silent"`
	Broken    int      `json:"broken"`            // clients that answer on another port, but not on this one
	Clients   []string `json:"clients,omitempty"` // the addresses of up to eight of those
	NoAnswers int64    `json:"no_answers"`        // batches, path tests and address lookups, since the node started
	Bytes     int64    `json:"bytes"`             // moved to and from clients, since the node started
}

// PathFault says what is wrong between the port and its clients, as a phrase that follows the
// port's name. It is empty if nothing is known to be wrong, or if the port is down.
func (p S3RDMAPort) PathFault() string {
	switch {
	case !p.Up || p.Paths == nil:
	case p.Paths.CutOff:
		return "reaches no client and no other node"
	case p.Paths.Silent:
		return "reaches no client"
	case p.Paths.Broken > 0:
		return "does not reach " + p.Paths.NameClients()
	}
	return ""
}

// NameClients lists the clients that the port does not reach, such as "client 10.0.0.7 and 2 more".
func (p *S3RDMAPaths) NameClients() string {
	text := "client " + strings.Join(p.Clients, ", ")
	if more := p.Broken - len(p.Clients); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
