package main

import (
	"strings"
	"testing"
)

func TestCompletion(t *testing.T) {
	for _, tc := range []struct {
		command string
		code    int
		want    string
	}{
		{"completion bash", exitOK, "-F __start_objstore objstore"},
		{"completion ZSH", exitOK, "#compdef objstore"},
		{"completion fish", exitOK, "complete -c objstore"},
		{"completion csh", exitUsage, "use one of bash, zsh, fish"},
		{"completion", exitUsage, "bash, zsh or fish"},
		// The scripts send these queries.
		{"__complete admin inf", exitOK, "info\t"},
		{"__complete server --exi", exitOK, "--existing\t"},
		{"__complete server --adm", exitOK, "--admin\tADDR:PORT for"},
	} {
		if code, out, errs := run(t, nil, strings.Fields(tc.command)...); code != tc.code || !strings.Contains(out+errs, tc.want) {
			t.Errorf("%s: status %d, want %d and %q: %.200s", tc.command, code, tc.code, tc.want, out+errs)
		}
	}
}
