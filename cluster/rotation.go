package cluster

import (
	"slices"
	"time"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// The commands that replace the cluster's keys. Both name a generation in Command.KeyGeneration.
const (
	OpRotateKeys Op = "rotate_keys" // takes KeyStep, if no node has joined since LastNode
	OpResealKeys Op = "reseal_keys" // replaces the secrets of the access keys in Resealed
)

// Limits of a key rotation. Apply enforces them.
const (
	MaxFormerCAs = 32
	// SessionWait is the longest life of a session. Its token is sealed with the seal key.
	SessionWait = 12 * time.Hour
)

// KeyPhase is how far a key rotation has come. It is empty if none is in progress.
type KeyPhase string

// The phases, in order.
const (
	PhaseTrust KeyPhase = "trust" // nodes receive the new generation, and accept it
	PhaseUse   KeyPhase = "use"   // nodes use it, and still accept the old one
	PhaseDrop  KeyPhase = "drop"  // nodes forget the old one
)

// KeyStep is one transition of a key rotation.
type KeyStep string

// The steps, in order.
const (
	StepTrust  KeyStep = "trust" // with CACert and CAKey; repeating it abandons the unused generation
	StepUse    KeyStep = "use"
	StepWait   KeyStep = "wait" // nothing is sealed with the old key any more, except session tokens
	StepDrop   KeyStep = "drop"
	StepFinish KeyStep = "finish"
)

// KeyRotation says which generation of the CA, seal key and gossip key the cluster uses.
//
// Every data drive holds these keys, so they must be replaced when a drive leaves. Group 0 only orders
// the steps: the new seal key and gossip key travel between nodes and are never in its log, which the
// old seal key opens. The proposer of each step has made sure that every member has saved the previous
// one, so all members always accept the generation that any of them uses (pki.Keyring).
type KeyRotation struct {
	Generation uint32   `json:"generation"` // in use; 0 until the first rotation reaches PhaseUse
	Phase      KeyPhase `json:"phase,omitempty"`
	Previous   uint32   `json:"previous,omitempty"` // the generation that Generation replaced

	// In PhaseTrust, the generation that is being distributed.
	Next       uint32 `json:"next,omitempty"`
	NextCACert Bytes  `json:"next_ca_cert,omitempty"`
	NextCAKey  Bytes  `json:"next_ca_key,omitempty"` // sealed with the next seal key

	// Unix milliseconds.
	Began       int64 `json:"began,omitempty"`
	SessionsEnd int64 `json:"sessions_end,omitempty"` // from StepWait on: when the old key's last session expires
	Finished    int64 `json:"finished,omitempty"`

	FormerCAs []Bytes `json:"former_cas,omitempty"` // certificates, oldest first; they verify backups
}

// NextNumber returns the number of the generation that StepTrust would create.
func (r *KeyRotation) NextNumber() uint32 { return max(r.Generation, r.Next) + 1 }

// Certificates returns FormerCAs as a keyring holds them.
func (r *KeyRotation) Certificates() (certs [][]byte) {
	for _, der := range r.FormerCAs {
		certs = append(certs, []byte(der))
	}
	return certs
}

func (s *State) putRotation(r *KeyRotation) {
	s.view.Rotation = *r
	s.put(keyRotation, r)
}

func (s *State) applyRotateKeys(cmd *Command) CommandResult {
	if s.head.Format < format.KeyRotation {
		return refuse(oerr.NotImplemented, "%s needs cluster format level %d", cmd.Op, format.KeyRotation)
	}
	r := s.view.Rotation
	if !r.allows(cmd.KeyStep, cmd.KeyGeneration) {
		return refuse(oerr.Conflict, "rotate keys: step %s of generation %d does not follow the current state",
			quoteShort(string(cmd.KeyStep)), cmd.KeyGeneration)
	}
	for _, id := range sortedKeys(s.view.Nodes) {
		if id > cmd.LastNode {
			return refuse(oerr.Conflict, "rotate keys: node %d joined after the members were checked", id)
		}
	}
	switch cmd.KeyStep {
	case StepTrust:
		if min(len(cmd.CACert), len(cmd.CAKey)) == 0 || max(len(cmd.CACert), len(cmd.CAKey)) > maxCABytes {
			return refuse(oerr.InvalidArgument, "rotate keys: the CA's certificate and key need 1 to %d bytes each", maxCABytes)
		}
		if r.Phase == "" {
			r.Began = cmd.Now
			r.SessionsEnd = 0
			r.Finished = 0
		}
		r.Phase = PhaseTrust
		r.Next = cmd.KeyGeneration
		r.NextCACert = Bytes(cmd.CACert)
		r.NextCAKey = Bytes(cmd.CAKey)
	case StepUse:
		s.useNextKeys(&r)
	case StepWait:
		if s.view.NeedsReseal() {
			return refuse(oerr.Conflict, "rotate keys: an access key is not resealed yet")
		}
		r.SessionsEnd = cmd.Now + SessionWait.Milliseconds()
	case StepDrop:
		r.Phase = PhaseDrop
	case StepFinish:
		r.Phase, r.Finished = "", cmd.Now
	}
	s.putRotation(&r)
	return CommandResult{}
}

// allows reports whether a step for a generation follows the current state.
func (r *KeyRotation) allows(step KeyStep, generation uint32) bool {
	switch step {
	case StepTrust:
		return (r.Phase == "" || r.Phase == PhaseTrust) && generation == r.NextNumber()
	case StepUse:
		return r.Phase == PhaseTrust && generation == r.Next
	case StepWait:
		return r.Phase == PhaseUse && generation == r.Generation && r.SessionsEnd == 0
	case StepDrop:
		return r.Phase == PhaseUse && generation == r.Generation && r.SessionsEnd != 0
	case StepFinish:
		return r.Phase == PhaseDrop && generation == r.Generation
	}
	return false
}

// useNextKeys makes the next CA the cluster's. Join tokens name the old one, so they are void.
func (s *State) useNextKeys(r *KeyRotation) {
	former := append(slices.Clone(r.FormerCAs), Bytes(s.secret.CACert))
	s.secret = secretRow{CACert: []byte(r.NextCACert), CAKey: []byte(r.NextCAKey)}
	s.put(keySecret, s.secret)
	for _, hash := range sortedKeys(s.tokens) {
		s.dropToken(hash)
	}
	*r = KeyRotation{Generation: r.Next, Phase: PhaseUse, Previous: r.Generation, Began: r.Began,
		FormerCAs: former[max(0, len(former)-MaxFormerCAs):]}
}

// checkSealGeneration refuses a new secret whose seal key the nodes may forget before it is resealed.
func (s *State) checkSealGeneration(generation uint32) CommandResult {
	r := &s.view.Rotation
	if generation == r.Generation || (generation == r.Previous && r.Phase == PhaseUse && r.SessionsEnd == 0) {
		return CommandResult{}
	}
	return keysReplaced()
}

func keysReplaced() CommandResult {
	return refuse(oerr.Unavailable, "the cluster's keys have just been replaced: try again")
}
