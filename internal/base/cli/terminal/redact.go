package terminal

import (
	"regexp"
	"strings"
)

const (
	redacted = "**redacted**"
	// A variable with such a name holds a secret.
	secretName = `[A-Z0-9_]*(?:SECRET(?:_ACCESS)?_KEY|SESSION_TOKEN|DC_KEY)`
	// Shorter values are no valid secrets, and would match ordinary words.
	minSecretBytes = 8
)

var (
	secretVariable = regexp.MustCompile(`^` + secretName + `$`)
	// A join token, a backup key or an assignment. Help texts write NAME=... instead.
	secretText = regexp.MustCompile(
		`(objt1\.)[0-9a-f.]{64,}|(AGE-SECRET-KEY-)[A-Z0-9-]{16,}|(` + secretName + `=)\S{8,}`)
	urlUser = regexp.MustCompile(`://[^\s/]+@`)
)

// Redact hides secrets in a message that quotes its input: people pass a token where its file
// belongs, or write two settings on one line. It knows secrets by their form, and from environ,
// which is as os.Environ returns it.
func Redact(message string, environ []string) string {
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if value = strings.TrimSpace(value); len(value) >= minSecretBytes && secretVariable.MatchString(name) {
			message = strings.ReplaceAll(message, value, redacted)
		}
	}
	message = secretText.ReplaceAllString(message, "${1}${2}${3}"+redacted)
	return urlUser.ReplaceAllString(message, "://"+redacted+"@")
}
