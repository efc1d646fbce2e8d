package iamimport

import (
	"archive/zip"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"objstore/internal/oerr"
)

// Limits of an archive. Each is well above what a cluster can hold.
const (
	maxArchiveBytes = 32 << 20
	maxFileBytes    = 64 << 20 // of one file, unpacked
	maxEntryBytes   = 1 << 20  // of one user, group or policy
	maxEntries      = 100_000  // in one file
)

// Export is the content of an archive. It holds secrets.
type Export struct {
	time time.Time // when MinIO wrote it; zero if unknown

	policies map[string]json.RawMessage
	users    map[string]credential
	groups   map[string]exportedGroup
	accounts map[string]serviceAccount

	userPolicies, groupPolicies, stsPolicies map[string]mapping
}

type credential struct {
	SecretKey string
	Status    string
}

type exportedGroup struct {
	Status  string
	Members []string
}

type serviceAccount struct {
	credential
	Parent        string
	Groups        []string
	SessionPolicy json.RawMessage
	Expiration    time.Time // 1970 or earlier is never
	Claims        struct {
		Kind     string `json:"sa-policy"`
		RoleARN  string `json:"roleArn"`
		Subject  string `json:"sub"`
		LDAPUser string `json:"ldapUser"`
	}
}

// mapping lists the policies of a user or group, separated by commas.
type mapping struct{ Policy string }

func (m mapping) names() []string {
	return strings.FieldsFunc(m.Policy, func(r rune) bool { return r == ',' })
}

// enabled takes an unknown status for disabled.
func enabled(status string) bool { return status == "enabled" || status == "on" }

// ReadFile reads an archive. Its errors quote none of the content.
func ReadFile(path string) (*Export, error) {
	const op = "iamimport.read"
	f, err := os.Open(path)
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	data, err := readAtMost(f, maxArchiveBytes)
	var e *Export
	if err = errors.Join(err, f.Close()); err == nil {
		e, err = readArchive(data)
	}
	if err != nil {
		return nil, oerr.Errorf(op, oerr.InvalidArgument,
			"%s: %w; use the zip file that mc admin cluster iam export writes", path, err)
	}
	return e, nil
}

func readAtMost(r io.Reader, limit int) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(data) > limit {
		return nil, fmt.Errorf("larger than %d MiB", limit>>20)
	}
	return data, err
}

// readArchive requires every file. MinIO sends a valid but shorter archive if the export fails
// half-way, and the missing part may attach a Deny.
func readArchive(data []byte) (*Export, error) {
	z, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, err
	}
	e := new(Export)
	if len(z.File) > 0 && z.File[0].ModifiedDate != 0 { // Modified has no value for "not set"
		e.time = z.File[0].Modified.UTC()
	}
	return e, cmp.Or(
		readTable(z, "policies.json", &e.policies),
		readTable(z, "users.json", &e.users),
		readTable(z, "groups.json", &e.groups),
		readTable(z, "svcaccts.json", &e.accounts),
		readTable(z, "user_mappings.json", &e.userPolicies),
		readTable(z, "group_mappings.json", &e.groupPolicies),
		readTable(z, "stsuser_mappings.json", &e.stsPolicies),
	)
}

func readTable[T any](z *zip.Reader, name string, table *map[string]T) error {
	f, err := z.Open("iam-assets/" + name)
	if err != nil {
		return err
	}
	data, err := readAtMost(f, maxFileBytes)
	if err = errors.Join(err, f.Close()); err == nil {
		*table, err = decodeTable[T](data)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// decodeTable decodes a JSON object. It drops the decoder's errors, which quote the input.
func decodeTable[T any](data []byte) (map[string]T, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	if start, _ := d.Token(); start != json.Delim('{') || !json.Valid(data) {
		return nil, errors.New("not a JSON object")
	}
	table := map[string]T{}
	for d.More() {
		token, _ := d.Token() // the JSON is valid
		name, _ := token.(string)
		var raw json.RawMessage
		var entry T
		switch _, repeated := table[name]; {
		case len(table) == maxEntries:
			return nil, fmt.Errorf("more than %d entries", maxEntries)
		case repeated:
			return nil, fmt.Errorf("entry %d repeats a name", len(table)+1)
		case d.Decode(&raw) != nil || len(name)+len(raw) > maxEntryBytes:
			return nil, fmt.Errorf("entry %d is larger than %d MiB", len(table)+1, maxEntryBytes>>20)
		case json.Unmarshal(raw, &entry) != nil:
			return nil, fmt.Errorf("entry %d has an unknown form", len(table)+1)
		}
		table[name] = entry
	}
	return table, nil
}
