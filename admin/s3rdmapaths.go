package admin

import (
	"fmt"
	"io"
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
		return "does not reach " + p.Paths.nameClients()
	}
	return ""
}

func (p *S3RDMAPaths) nameClients() string {
	text := "client " + strings.Join(p.Clients, ", ")
	if more := p.Broken - len(p.Clients); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func (e emitter) s3RDMAPaths(port S3RDMAPort) {
	p, l := *port.Paths, []string{"port", port.Name}
	if !port.Up { // s3_rdma_port_up reports that
		p.Silent, p.Broken = false, 0
	}
	e.gauge("s3_rdma_port_silent", "1 while no client answers on the port, and other nodes or ports show that the clients are not to blame.", flag(p.Silent), l...)
	e.gauge("s3_rdma_port_broken_paths", "Clients that answer on another port, but not on this one.", float64(p.Broken), l...)
	e.counter("s3_rdma_port_no_answer_total", "Batches, path tests and address lookups that got no answer on the port.", float64(p.NoAnswers), l...)
	e.counter("s3_rdma_port_bytes_total", "Body bytes that the port moved to and from clients.", float64(p.Bytes), l...)
}

// writeS3RDMAPaths prints a line for each port that does not reach its clients.
func (i *Info) writeS3RDMAPaths(w io.Writer) {
	for _, n := range i.S3RDMA {
		for _, p := range n.Ports {
			fault := p.PathFault()
			if fault == "" {
				continue
			}
			if p.Paths.Silent && p.Paths.Broken > 0 {
				fault += "; another port reaches " + p.Paths.nameClients()
			}
			fmt.Fprintf(w, "port %s of node %s %s\n", p.Name, i.nodeName(n.Node), fault)
		}
	}
}
