package table

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
)

// ProviderList prints the list for people.
func ProviderList(w io.Writer, l []admin.Provider) error {
	return writeRows(w, "PROVIDER\tISSUER\tAUDIENCES", l, func(p admin.Provider) []string {
		return []string{p.Name, terminal.Quote(p.Issuer), quotedList(p.Audiences)}
	})
}

// Provider prints the provider for people.
func Provider(w io.Writer, p *admin.Provider) error {
	keys := "fetched from " + cmp.Or(terminal.Quote(p.KeysURL), "the issuer")
	if p.CA != "" {
		keys += ", with its own CA"
	}
	var set struct{ Keys []struct{ Kid string } }
	if json.Unmarshal([]byte(p.Keys), &set) == nil {
		var ids []string
		for _, key := range set.Keys {
			ids = append(ids, cmp.Or(key.Kid, "(unnamed)"))
		}
		keys = "stored: " + quotedList(ids)
	}
	return writeColumns(w, fmt.Sprintf("provider\t%s\nissuer\t%s\naudiences\t%s\nkeys\t%s\n",
		p.Name, terminal.Quote(p.Issuer), quotedList(p.Audiences), keys))
}

// RoleList prints the list for people.
func RoleList(w io.Writer, l []admin.Role) error {
	return writeRows(w, "ROLE\tPROVIDER\tUSER\tSUBJECTS\tCLAIMS", l, func(r admin.Role) []string {
		return []string{r.Name, r.Provider, r.User, quotedList(r.Subjects), claimsText(r.Claims)}
	})
}

// Role prints the role for people.
func Role(w io.Writer, r *admin.Role) error {
	return writeColumns(w, fmt.Sprintf("role\t%s\narn\t%s\nprovider\t%s\nuser\t%s\nsubjects\t%s\nclaims\t%s\nmax session\t%s\n",
		r.Name, r.ARN, r.Provider, r.User, quotedList(r.Subjects), claimsText(r.Claims),
		parse.FormatDuration(time.Duration(r.MaxSessionSeconds)*time.Second)))
}

func claimsText(claims []admin.Claim) string {
	var list []string
	for _, c := range claims {
		operator := "="
		if c.Pattern {
			operator = " like "
		}
		list = append(list, c.Name+operator+c.Value)
	}
	return quotedList(list)
}

func quotedList(texts []string) string {
	var list []string
	for _, text := range texts {
		list = append(list, terminal.Quote(text))
	}
	return listText(list)
}
