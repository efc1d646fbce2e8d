package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
)

// Providers and roles that print as tables.
type (
	// ProviderList is a list of providers.
	ProviderList []Provider
	// ProviderDetail is one provider.
	ProviderDetail struct{ Provider }
	// RoleList is a list of roles.
	RoleList []Role
	// RoleDetail is one role.
	RoleDetail struct{ Role }
)

// WriteTable prints the list for people.
func (l ProviderList) WriteTable(w io.Writer) error {
	return writeRows(w, "PROVIDER\tISSUER\tAUDIENCES", l, func(p Provider) []string {
		return []string{p.Name, terminal.Quote(p.Issuer), quotedList(p.Audiences)}
	})
}

// WriteTable prints the provider for people.
func (p *ProviderDetail) WriteTable(w io.Writer) error {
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

// WriteTable prints the list for people.
func (l RoleList) WriteTable(w io.Writer) error {
	return writeRows(w, "ROLE\tPROVIDER\tUSER\tSUBJECTS\tCLAIMS", l, func(r Role) []string {
		return []string{r.Name, r.Provider, r.User, quotedList(r.Subjects), claimsText(r.Claims)}
	})
}

// WriteTable prints the role for people.
func (r *RoleDetail) WriteTable(w io.Writer) error {
	return writeColumns(w, fmt.Sprintf("role\t%s\narn\t%s\nprovider\t%s\nuser\t%s\nsubjects\t%s\nclaims\t%s\nmax session\t%s\n",
		r.Name, r.ARN, r.Provider, r.User, quotedList(r.Subjects), claimsText(r.Claims),
		parse.FormatDuration(time.Duration(r.MaxSessionSeconds)*time.Second)))
}

func claimsText(claims []Claim) string {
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
