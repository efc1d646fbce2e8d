package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"objstore/internal/base/parse"
)

// Prefix starts the name of every setting.
const Prefix = "OBJ_"

// maxNameDistance is how many letters a misspelt name may differ in to be offered as what was meant.
const maxNameDistance = 4

// Default returns the settings of an empty environment.
func Default() *Settings {
	s := new(Settings)
	for _, e := range table(s) {
		if err := e.set(e.def); err != nil && e.def != "" {
			panic(fmt.Sprintf("config: default of %s: %v", e.name, err)) // a broken table, caught by every test
		}
	}
	return s
}

// Load reads the settings from an environment in the form of os.Environ. The error names every problem at once, with
// what was read and what was expected; of the variables without the prefix, only GOMEMLIMIT is read.
func Load(environ []string) (*Settings, error) {
	s := Default()
	rows := table(s)
	byName := make(map[string]entry, len(rows))
	for _, e := range rows {
		byName[e.name] = e
	}
	var problems []error
	refused := map[string]bool{}
	for _, kv := range environ {
		name, value, _ := strings.Cut(kv, "=")
		if name == "GOMEMLIMIT" {
			s.goMemLimit = parseGoMemLimit(value)
		}
		name = parse.Trim(name) // an environment file can start with a byte order mark
		if !strings.HasPrefix(name, Prefix) {
			continue
		}
		e, ok := byName[name]
		if !ok {
			problems = append(problems, unknown(name, rows))
			continue
		}
		if err := cmp.Or(refuseComment(value), e.set(value)); err != nil {
			if parse.Trim(value) == "" {
				err = fmt.Errorf("%w; unset the variable to get the default", err)
			}
			refused[name] = true
			problems = append(problems, fmt.Errorf("%s: %w", name, err))
		}
	}
	problems = append(problems, s.check(refused)...)
	if len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	return s, nil
}

// refuseComment finds a comment after a value, which a shell drops but systemd and Docker keep.
// No release has accepted a secret with a space. The error omits the value, which may be one.
func refuseComment(value string) error {
	if strings.Contains(value, " #") || strings.Contains(value, "\t#") {
		return errors.New(`the value contains " #"; put the comment on a line of its own`)
	}
	return nil
}

// check finds what no single row can see. A setting whose value was refused is not also reported as missing.
func (s *Settings) check(refused map[string]bool) []error {
	problems := append(s.checkKMS(refused), s.checkSignOn()...)
	problems = append(problems, s.checkNodeKey()...)
	if (s.RootAccessKey == "") != (s.RootSecretKey == "") && !refused["OBJ_ROOT_ACCESS_KEY"] && !refused["OBJ_ROOT_SECRET_KEY"] {
		problems = append(problems, errors.New("OBJ_ROOT_ACCESS_KEY and OBJ_ROOT_SECRET_KEY: only one is set; set both or none"))
	}
	if s.RDMAInternode && s.ShardTLS && s.RDMAPlaintext == "refuse" {
		problems = append(problems, errors.New("OBJ_RDMA_INTERNODE: RDMA conflicts with OBJ_SHARD_TLS=on and OBJ_RDMA_PLAINTEXT=refuse: "+
			"RDMA does not encrypt shards; set OBJ_RDMA_PLAINTEXT=warn if the RDMA network is isolated, or OBJ_RDMA_INTERNODE=off"))
	}
	if s.RDMAInternode {
		for device := range strings.SplitSeq(s.RDMADevices, ",") {
			if _, err := ParseRDMAPorts(device); err != nil {
				problems = append(problems, fmt.Errorf("OBJ_RDMA_DEVICES: %w", err))
			}
		}
	}
	if (s.S3RDMAPeer == "network") != (s.S3RDMANetworks != "") && !refused["OBJ_S3_RDMA_PEER"] && !refused["OBJ_S3_RDMA_NETWORKS"] {
		problems = append(problems, errors.New("OBJ_S3_RDMA_PEER and OBJ_S3_RDMA_NETWORKS: set OBJ_S3_RDMA_PEER=network together with a list of networks, or set neither"))
	}
	return problems
}

// removedAdvice says what to do about a setting that an earlier release had. It is "" for other names.
func removedAdvice(name string) string {
	switch name {
	case "OBJ_GC_PERCENT":
		return "unset it, or give its value to GOGC instead"
	case "OBJ_S3_RDMA_HOP_LIMIT":
		return "unset it, because the hop limit is always 64"
	}
	return ""
}

func unknown(name string, rows []entry) error {
	if advice := removedAdvice(name); advice != "" {
		return fmt.Errorf("%s: this setting was removed; %s", name, advice)
	}
	best, distance := "", maxNameDistance+1
	for _, e := range rows {
		if d := editDistance(name, e.name); d < distance {
			best, distance = e.name, d
		}
	}
	if best == "" {
		return fmt.Errorf("%s: no such setting (objstore config lists them all)", name)
	}
	return fmt.Errorf("%s: no such setting; did you mean %s?", name, best)
}

// editDistance is Levenshtein's, over bytes: names are ASCII, and a name that is not is merely far from all of them.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j+1]+1, row[j]+1)
		}
	}
	return row[len(b)]
}
