package config

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"objstore/internal/base/parse"
)

// Row is one setting as it is shown.
type Row struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	Default string `json:"default"`
	Kind    string `json:"kind"`   // switch, choice, text, secret, number, size or duration
	Bounds  string `json:"bounds"` // what is accepted
	Help    string `json:"help"`
	Derived bool   `json:"derived"` // Value was derived from the machine
}

// Rows returns the effective table in its order. A secret's value is not shown, only whether there is one.
func (s *Settings) Rows() []Row {
	entries := table(s)
	rows := make([]Row, 0, len(entries))
	for _, e := range entries {
		v := e.show()
		if e.secret && v != e.def {
			v = "**redacted**"
		}
		rows = append(rows, Row{e.name, v, e.def, e.kind, e.bounds, e.help, e.derived})
	}
	return rows
}

// SuppliedRootSecret reports whether the operator chose root's secret, which no output may then
// show. The setting may be gone at a later start, so a secret also counts as supplied unless it has
// the form of a generated one.
func (s *Settings) SuppliedRootSecret(secret string) bool {
	return secret == s.RootSecretKey || !within(secret, 40, 40, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")
}

// WriteTable prints the settings for people; those that differ from their default carry a star.
func (s *Settings) WriteTable(w io.Writer) error {
	if err := WriteRows(w, s.Rows()); err != nil || s.machine == nil {
		return err
	}
	_, err := fmt.Fprintf(w, "derived from: %s\n", s.machine)
	return err
}

// WriteRows prints the table of WriteTable. The rows may come from another process.
func WriteRows(w io.Writer, rows []Row) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "SETTING\tVALUE\tDEFAULT\tACCEPTED")
	for _, r := range rows {
		star := ""
		if r.Derived {
			star = " (derived)"
		} else if r.Value != r.Default {
			star = " *"
		}
		bounds := r.Bounds
		if bounds == "" {
			bounds = r.Kind
		}
		fmt.Fprintf(tw, "%s\t%s%s\t%s\t%s\n", cell(r.Name), cell(r.Value), star, cell(r.Default), cell(bounds))
	}
	return tw.Flush()
}

// cell quotes text that a terminal would not show as it is.
func cell(text string) string {
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return dash(text)
}

// WriteChanged prints, in one line, the settings that differ from their defaults, and in another those that were derived.
func (s *Settings) WriteChanged(w io.Writer) error {
	var changed, derived []string
	for _, r := range s.Rows() {
		if r.Derived {
			derived = append(derived, r.Name+"="+r.Value)
		} else if r.Value != r.Default {
			changed = append(changed, r.Name+"="+r.Value)
		}
	}
	line := "settings: " + strings.Join(changed, " ") + ", all others at their defaults (objstore config)"
	if len(changed) == 0 {
		line = "settings: all at their defaults (objstore config)"
	}
	if len(derived) > 0 {
		line += fmt.Sprintf("\nderived from %s: %s", s.machine, strings.Join(derived, " "))
	}
	_, err := fmt.Fprintln(w, line)
	return err
}

// WriteJSON prints the settings for programs, as one array.
func (s *Settings) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(s.Rows())
}

// FormatSize writes a number of bytes as settings are shown.
func FormatSize(n int64) string { return parse.FormatSize(n) }

func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
