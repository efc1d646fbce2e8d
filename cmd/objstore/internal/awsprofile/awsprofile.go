// Package awsprofile reads a profile from the configuration and credentials files of AWS clients.
package awsprofile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"

	"objstore/internal/base/parse"
)

// Profile maps the names of settings to their values. A nested one has a name like s3.endpoint_url.
type Profile map[string]string

// Load reads the named profile, which must exist unless it is "" or "default". Its endpoint_url is
// the one for S3. getenv reads an environment variable.
func Load(name string, getenv func(string) string) (Profile, error) {
	name = cmp.Or(name, "default")
	configPath := cmp.Or(getenv("AWS_CONFIG_FILE"), "~/.aws/config")
	config, err := readFile(configPath, getenv("HOME"))
	if err != nil {
		return nil, err
	}
	keysPath := cmp.Or(getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials")
	keys, err := readFile(keysPath, getenv("HOME"))
	if err != nil {
		return nil, err
	}
	p := Profile{}
	if name == "default" {
		maps.Copy(p, config[name])
	} else if config["profile "+name] == nil && keys[name] == nil {
		return nil, fmt.Errorf("no profile %q: expected [profile %[1]s] in %[2]s, or [%[1]s] in %[3]s", name, configPath, keysPath)
	}
	maps.Copy(p, config["profile "+name])
	if keys[name]["aws_access_key_id"] != "" { // these keys come first, and bring their own token
		delete(p, "aws_session_token")
		delete(p, "credential_process")
	}
	maps.Copy(p, keys[name])
	if services := p["services"]; services != "" {
		section := config["services "+services]
		if section == nil {
			return nil, fmt.Errorf("the profile %q needs a section [services %s] in %s", name, services, configPath)
		}
		p["endpoint_url"] = cmp.Or(section["s3.endpoint_url"], p["endpoint_url"])
	}
	p["endpoint_url"] = cmp.Or(p["endpoint_url"], p["s3.endpoint_url"]) // of awscli-plugin-endpoint
	if strings.EqualFold(cmp.Or(getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), p["ignore_configured_endpoint_urls"]), "true") {
		delete(p, "endpoint_url")
	}
	return p, nil
}

func readFile(path, home string) (map[string]Profile, error) {
	if strings.HasPrefix(path, "~/") {
		if home == "" {
			return nil, nil
		}
		path = home + path[1:]
	}
	text, err := parse.TextFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	sections, err := parseSections(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return sections, nil
}

// parseSections reads the INI dialect of Python's configparser. Its errors never quote a line, which
// may hold a secret.
func parseSections(text string) (map[string]Profile, error) {
	sections := map[string]Profile{}
	var section Profile
	parent, parentIndent := "", 0
	for i, raw := range strings.Split(text, "\n") {
		line := strings.TrimSpace(raw)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		if title, _, closed := strings.Cut(line[1:], "]"); line[0] == '[' && closed {
			title = strings.Join(strings.Fields(strings.NewReplacer(`"`, "", "'", "").Replace(title)), " ")
			if sections[title] == nil {
				sections[title] = Profile{}
			}
			section, parent = sections[title], ""
			continue
		}
		indent := len(raw) - len(strings.TrimLeft(raw, " \t"))
		nested := parent != "" && indent > parentIndent
		if nested && section[parent] != "" {
			section[parent] += " " + line
			continue
		}
		at := strings.IndexAny(line, "=:")
		if at < 1 || section == nil {
			return nil, fmt.Errorf("line %d: expected [SECTION], or NAME = VALUE below one", i+1)
		}
		name := strings.ToLower(strings.TrimSpace(line[:at]))
		if nested {
			name = parent + "." + name
		} else {
			parent, parentIndent = name, indent
		}
		section[name] = strings.TrimSpace(line[at+1:])
	}
	return sections, nil
}
