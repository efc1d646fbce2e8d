package metadata

// RuleOrigin describes the request that stored a subscriber's rules, for the conditions of policies.
// It needs format level 5, and is zero for rules that were stored below that level. A field is
// "unknown" if a trusted proxy did not state it.
type RuleOrigin struct {
	Address string // the client's IP address
	Scheme  string // "http" or "https"
}

// hasRuleOrigin is a flag in a subscriber's kind byte, and says that a RuleOrigin ends the
// subscriber. Older releases take it for an unknown kind, and stop.
const hasRuleOrigin = 0x80

// IsZero reports whether no origin was recorded.
func (o RuleOrigin) IsZero() bool { return o == RuleOrigin{} }

func (o RuleOrigin) flag() byte {
	if o.IsZero() {
		return 0
	}
	return hasRuleOrigin
}

func (o RuleOrigin) append(b []byte) []byte {
	if o.IsZero() {
		return b
	}
	return appendStr(appendStr(b, o.Address), o.Scheme)
}

func readRuleOrigin(d *dec) RuleOrigin {
	o := RuleOrigin{Address: d.str(), Scheme: d.str()}
	if o.IsZero() || max(len(o.Address), len(o.Scheme)) > MaxSubscriberText {
		d.failf("read a rule's origin of %d and %d bytes, expected 1 to %d", len(o.Address), len(o.Scheme), MaxSubscriberText)
	}
	return o
}

// originOf returns the origin that the command lists for a subscriber. OpSetReplication derives its
// subscriber from the rule, and lists one only for this.
func (c *LogCommand) originOf(name string) RuleOrigin {
	if s := findSubscriber(c.Subscribers, func(s *Subscriber) bool { return s.Name == name }); s != nil {
		return s.Origin
	}
	return RuleOrigin{}
}
