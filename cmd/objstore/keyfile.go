package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
)

const (
	expiryComment = "# It expires at "
	jsonDollar    = `\u0024` // a dollar sign that is not taken for a variable
)

// keyFile is what a --key-file says, in the format of objstore, mc, the AWS CLI or a shell.
//
// Such a file sets a secret that nobody sees again. So a value is stored only if every reader of the format would take it
// literally, and whatever looks like an expiry is either understood or an error. No error quotes the file.
type keyFile struct {
	accessKey, secret     string
	user, password, token string   // only in JSON, for a webhook or NATS
	expiries              []string // as they are written
	temporary             bool     // it has a session token
	restricted            bool     // its JSON says that it is disabled, or has a policy
}

// readKeyFile reads one access key from JSON, shell exports or an AWS credentials file.
func readKeyFile(text string) (keyFile, error) {
	f, err := readCredentials(text)
	if err == nil && (f.accessKey == "" || f.secret == "") {
		err = errors.New("the file needs JSON with access_key and secret_key, or the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=... with values")
	}
	return f, err
}

// readCredentials is readKeyFile for a file that need not have an access key.
func readCredentials(text string) (f keyFile, err error) {
	if text = parse.Trim(text); !strings.HasPrefix(text, "{") {
		err = f.readLines(text)
		return f, err
	}
	var object map[string]any
	if json.Unmarshal([]byte(text), &object) != nil {
		return f, errors.New("the file is not valid JSON")
	}
	f.readJSON(object)
	if f.restricted {
		return f, errors.New("the key is disabled or has a policy of its own, which an import would drop; " +
			"remove that field, and give the key to a user who has only the rights that it should have")
	}
	for _, value := range []string{f.accessKey, f.secret, f.user, f.password, f.token} {
		if shellword.HasReference(value) && !strings.Contains(text, jsonDollar) {
			return f, errors.New("a value has a variable such as ${NAME}, and nothing expands it; write the value itself, or each $ as " + jsonDollar)
		}
	}
	return f, nil
}

func (f *keyFile) readLines(text string) (err error) {
	fields := map[string]*string{"aws_access_key_id": &f.accessKey, "aws_secret_access_key": &f.secret}
	for line := range strings.Lines(text) {
		line = parse.Trim(line)
		if when, ok := strings.CutPrefix(line, expiryComment); ok {
			f.expiries = append(f.expiries, strings.TrimSuffix(when, "."))
		}
		if strings.IndexAny(line, "#;[") == 0 { // a comment, or a profile's name
			continue
		}
		name, value, _ := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		name, value = strings.ToLower(parse.Trim(name)), parse.Trim(value)
		switch field := fields[name]; {
		case field == nil:
			f.noteLifetime(name, strings.Trim(value, `"'`))
		case *field != "":
			return errors.New("the file has more than one key")
		default:
			if *field, err = shellword.Literal(value); err != nil {
				return fmt.Errorf("%s: %w", strings.ToUpper(name), err)
			}
		}
	}
	return nil
}

func (f *keyFile) readJSON(object map[string]any) {
	fields := map[string]*string{"accesskey": &f.accessKey, "accesskeyid": &f.accessKey, "secretkey": &f.secret, "secretaccesskey": &f.secret,
		"user": &f.user, "username": &f.user, "password": &f.password, "token": &f.token}
	for _, name := range slices.Sorted(maps.Keys(object)) {
		value := object[name]
		text, _ := value.(string)
		if field := fields[strings.ToLower(strings.ReplaceAll(name, "_", ""))]; field != nil && text != "" {
			*field = text
		} else if value != nil && value != false {
			f.noteLifetime(strings.ToLower(name), fmt.Sprint(value))
			f.restricted = f.restricted || disabled.MatchString(name+"="+text) || (name == "policy" && value != "" && object["impliedPolicy"] != true)
		}
	}
	f.accessKey = parse.Trim(f.accessKey)
	for _, name := range []string{"key", "AccessKey"} { // admin user create, and aws iam create-access-key
		if inner, ok := object[name].(map[string]any); ok && f.secret == "" {
			f.readJSON(inner)
		}
	}
}

var (
	expiryName  = regexp.MustCompile(`expir|valid[_-]?(until|to)|not[_-]?after|(^|_)(exp|ttl)$`)
	disabled    = regexp.MustCompile(`(?i)status=(off|disabled|inactive)$`)
	sessionName = regexp.MustCompile(`(session|security)[_-]?token`)
)

// noteLifetime looks at a field that is not part of the key. name is in lower case.
func (f *keyFile) noteLifetime(name, value string) {
	if expiryName.MatchString(name) {
		f.expiries = append(f.expiries, value)
	}
	if sessionName.MatchString(name) && value != "" {
		f.temporary = true
	}
}

// expiry returns the file's earliest expiry, which must be in the future, or the zero time if the key is permanent.
func (f *keyFile) expiry() (earliest time.Time, err error) {
	for _, text := range f.expiries {
		when, ok := readExpiry(text)
		if !ok {
			return when, errors.New("the key's expiry is not a date, or a time with its zone such as 2030-01-31T12:00:00Z")
		}
		// MinIO writes the year 1970 for "never", and other Go programs the year 1.
		if when.Unix() != 0 && !when.IsZero() && (earliest.IsZero() || when.Before(earliest)) {
			earliest = when
		}
	}
	switch {
	case earliest.IsZero() && f.temporary:
		err = errors.New("the key has a session token, so it is temporary, but the file does not say when it expires")
	case !earliest.IsZero() && !earliest.After(time.Now()):
		err = fmt.Errorf("the key expired at %s", earliest.Format(time.RFC3339))
	}
	return earliest, err
}

// readExpiry takes no duration, because the file does not say when that began.
func readExpiry(text string) (time.Time, bool) {
	for _, layout := range []string{time.RFC3339, time.DateOnly, "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 -0700 MST"} {
		if when, err := time.Parse(layout, text); err == nil {
			return when.UTC(), true
		}
	}
	return time.Time{}, strings.EqualFold(text, "never")
}

var assignment = regexp.MustCompile(`^[A-Za-z_]\w*=[^=]`) // base64 has = only at its end

// readBareSecret reads a file that has only a token or a URL. It is no shell's line, so & and the like need no quotes.
func readBareSecret(text string) (string, error) {
	switch {
	case assignment.MatchString(text):
		return "", errors.New("the file has NAME=VALUE; write only the value, and put it in single quotes if it really begins that way")
	case strings.ContainsAny(text, "$` \t\n"), strings.IndexAny(text, `'"<`) == 0:
		return shellword.Literal(text)
	}
	return text, nil
}
