package fabric

import (
	"fmt"
	"strconv"
	"strings"
)

// classOverride is the content of tc/PORT/traffic_class in NVIDIA's driver (mlx5/main_ext.c, traffic_class_show). The
// file is empty without an override. Any global value, 0 included, replaces the class that a queue pair asks for.
type classOverride struct {
	global int   // -1 if not set
	rules  []int // classes of per-address rules, which apply only without a global value
}

func parseOverride(text string) (o classOverride, ok bool) {
	o.global = -1
	for line := range strings.Lines(text) {
		scope, value, _ := strings.Cut(strings.TrimSpace(line), "tclass=")
		class, err := strconv.ParseUint(value, 10, 8)
		switch {
		case err != nil:
			return o, false
		case scope == "Global ":
			o.global = int(class)
		default:
			o.rules = append(o.rules, int(class))
		}
	}
	return o, true
}

// forcedClass returns the traffic class that the driver forces on the port's queue pairs, if any.
func (p *Port) forcedClass() (int, bool) {
	o, ok := parseOverride(p.Class.Value)
	return o.global, ok && o.global >= 0
}

func checkOverride(s *subject) answer {
	const want = "no override, or one that maps to a priority with PFC"
	file := s.port.Class
	o, ok := parseOverride(file.Value)
	switch {
	case s.port.IsInfiniBand(), file.State == Absent, file.State == NotMeasured:
		return answer{} // other drivers have no such file
	case !file.OK():
		return unread(file, want)
	case !ok:
		return say(Unknown, file.Value, want)
	case o.global >= 0:
		return s.judgeOverride(o.global, "every queue pair", want)
	case len(o.rules) == 0:
		return pass("no override")
	}
	for _, class := range o.rules {
		if a := s.judgeOverride(class, "a queue pair that matches an address rule", want); a.verdict != Pass {
			a.verdict = Warn // the rule may not match objstore's peers
			a.fix = "if the rule covers nodes or clients, delete it: write it to /sys/class/infiniband/{rdma}/tc/{port}/traffic_class with tclass=-1"
			return a
		}
	}
	return pass("all address rules are lossless")
}

func (s *subject) judgeOverride(class int, scope, want string) answer {
	read := fmt.Sprintf("%s uses traffic class %d, DSCP %d", scope, class, class>>2)
	if s.noClass != nil || len(s.port.Netdev) == 0 {
		return say(Unknown, read, "a lossless class to compare it with")
	}
	prio, verdict := s.port.Netdev[0].egress(Class{TrafficClass: class, ServiceLevel: s.class.ServiceLevel})
	if verdict == Unknown {
		return say(Unknown, read+", which has no APP entry", want)
	}
	read += fmt.Sprintf(", priority %d", prio)
	switch {
	case verdict == Fail:
		return say(Fail, read, want)
	case s.opt.DSCP >= 0 && class>>2 != s.opt.DSCP, s.opt.Priority > 0 && prio != s.opt.Priority:
		return say(Fail, read, "no override, or one that matches --dscp and --priority")
	}
	return pass(read)
}
