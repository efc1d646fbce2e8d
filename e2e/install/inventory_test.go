package install

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
)

// checkVariables runs the role's check of the variables, and then prints each host's settings. It connects to no host.
// files are those of the inventory's folder.
func checkVariables(t *testing.T, files map[string]string, flags string) (string, error) {
	requirePrograms(t, "ansible-playbook")
	dir := t.TempDir()
	must.WriteFile(t, filepath.Join(dir, "play.yml"), `
- hosts: objstore
  gather_facts: false
  vars: {objstore_has_defaults: false, objstore_is_sealed: false, objstore_file: {stdout: ""}}
  tasks:
    - import_role: {name: objstore, tasks_from: variables}
    - debug: {msg: "{{ objstore_environment | replace('\"', '') }} {{ objstore_is_on | dictsort | map('join', '=') | join(' ') }}"}
- {hosts: objstore, gather_facts: false, tasks: [debug: {msg: the next play}]}`)
	for name, text := range files {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, "inventory", name)), 0o700))
		must.WriteFile(t, filepath.Join(dir, "inventory", name), text)
	}
	return shell(t.Context(), repository+"/deploy/ansible", `
		ln -s "$PWD/roles/objstore/templates" "$1"
		HOME=$1 LC_ALL=C.UTF-8 ANSIBLE_ROLES_PATH=$PWD/roles ansible-playbook -i "$1/inventory/hosts" -e objstore_address=127.0.0.1 $2 "$1/play.yml"`, dir, flags)
}

func TestAnInventoryWithOneMeaningIsReadAsMeant(t *testing.T) {
	t.Parallel()
	out, err := checkVariables(t, map[string]string{
		"hosts": "[objstore]\nn1 objstore_rack=7 objstore_https=y\nn2 objstore_https=Disabled",
		"group_vars/objstore.yml": `
objstore_version: "1.10"
objstore_package: "objstore_{{ objstore_version }}_amd64.deb"
objstore_team: storage
objstore_own_variables: [objstore_team]
objstore_timeout: "600"
objstore_backup_keep: 1_000
objstore_create_ca: 1
objstore_retire_profiles: n
other_role_mode: 0644
objstore_settings:
  OBJ_ACCESS_LOG: on
  OBJ_META_GROUPS: 08
  OBJ_S3_RDMA_DC_KEY: 0x10
  OBJ_S3_REGION: 1e3
  OBJ_S3_DOMAIN: null
  OBJ_NODE_KEY_FILE: ""
  GOGC: off`,
		"host_vars/n2.yml": `objstore_rack: "010"`,
	}, "-e objstore_force_restart=Y")
	if err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	for _, want := range []string{
		`--tls-key /etc/objstore/tls.pem\nOBJ_RACK=7\n`, `:7946\nOBJ_RACK=010\n`,
		`GOGC=off\nOBJ_ACCESS_LOG=on\nOBJ_META_GROUPS=08\nOBJ_NODE_KEY_FILE=\nOBJ_S3_RDMA_DC_KEY=16\nOBJ_S3_REGION=1e3\n`,
		"backup_key_offline=False create_ca=True force_restart=True https=True retire_profiles=False", "https=False",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%s is missing:\n%s", want, out)
		}
	}
}

func TestAnInventoryThatMayBeMisreadIsRefused(t *testing.T) {
	t.Parallel()
	variables := map[string]string{
		"objstore_https: ture":                    "objstore_https: Use true or false",
		"objstore_create_ca:":                     "objstore_create_ca: Use true or false",
		`objstore_retire_profiles: ""`:            "objstore_retire_profiles: Use true or false",
		`objstore_rack: "{{ racks['n1'] }}"`:      "objstore_rack: YAML changes the number on line 1 of",
		"objstore_replaces: no":                   "objstore_replaces: YAML reads words",
		"objstore_flags:":                         "objstore_flags: It is empty",
		"objstore_pfc_check_flags: [--lldp, 0]":   "objstore_pfc_check_flags: Give one value",
		`objstore_secrets_dir: ""`:                "objstore_secrets_dir: It is empty",
		"objstore_certificate: 7":                 "objstore_certificate: It must be text",
		"objstore_backup_dir: backups":            "objstore_backup_dir: Give an absolute path",
		"objstore_timeout: 1e3":                   "objstore_timeout: Use a whole number",
		"objstore_backup_keep: 010":               "objstore_backup_keep: YAML changes the number",
		"objstore_dirs: /mnt/drive1":              "objstore_dirs: Give a list",
		`objstore_key_files: [a.key, ""]`:         "objstore_key_files: Give a list",
		"objstore_certificate_names: [s3, 10.10]": "objstore_certificate_names: Give a list",
		"objstore_tls: false":                     "Correct objstore_tls, which the playbooks do not read",
		"objstor_https: false":                    "Rename objstor_https to objstore_https",
		"OBJ_LOG_LEVEL: debug":                    "Move OBJ_LOG_LEVEL into objstore_settings",

		"objstore_package: a.deb\nobjstore_package: b.deb": "objstore_package: It is given again on line",
	}
	settings := map[string]string{
		"OBJ_RACK: 1.10":                        "OBJ_RACK: YAML reads it as a fraction",
		"OBJ_S3_REGION: no":                     "OBJ_S3_REGION: YAML reads words",
		"OBJ_META_GROUPS: 010":                  "OBJ_META_GROUPS: YAML changes the number",
		"OBJ_MAX_REQUESTS: 1:30":                "OBJ_MAX_REQUESTS: YAML changes the number",
		"OBJ_ROOT_SECRET_KEY: 0x7654321":        "OBJ_ROOT_SECRET_KEY: YAML changes the number",
		`OBJ_SHARD_TLS: ""`:                     "OBJ_SHARD_TLS: It is empty",
		`OBJ_NODE_KEY_FILE: "{{ '' }}"`:         "OBJ_NODE_KEY_FILE: A variable has left it empty",
		`OBJ_AUDIT_LOG: "{{ omit }}"`:           "OBJ_AUDIT_LOG: omit has no effect",
		`OBJ_S3_DOMAIN: "a\nb"`:                 "OBJ_S3_DOMAIN: It has more than one line",
		"OBJ_RDMA_DEVICES: [mlx5_0, mlx5_1]":    "OBJ_RDMA_DEVICES: Give one value",
		"obj_console: off":                      "obj_console: It is no setting's name",
		"OBJSTORE_FLAGS: --allow-shared-device": "OBJSTORE_FLAGS: Set objstore_flags",
	}
	text := ""
	wanted := []string{"objstore_rack: YAML reads it as a fraction", "objstore_settings: Give a map"}
	for line, want := range variables {
		text, wanted = text+line+"\n", append(wanted, want)
	}
	text += "objstore_settings:\n"
	for line, want := range settings {
		text, wanted = text+"  "+line+"\n", append(wanted, want)
	}
	// The third host has a switch for each setting that takes text.
	switches := "objstore_settings:\n"
	manual := string(must.ReadFile(t, repository+"/docs/configuration.md"))
	for _, row := range regexp.MustCompile("`(OBJ_\\w+)` \\| (-|email profile) \\| (text|secret)").FindAllStringSubmatch(manual, -1) {
		switches, wanted = switches+"  "+row[1]+": no\n", append(wanted, row[1]+": YAML reads words")
	}
	out, err := checkVariables(t, map[string]string{
		"hosts":              "[objstore]\nn1\nn2 objstore_rack=1.10 objstore_settings=a\nn3",
		"group_vars/all.yml": "racks: {n1: 01}",
		"host_vars/n1.yml":   text,
		"host_vars/n3/vars":  switches,
	}, "")
	if err == nil || strings.Contains(out, "OBJSTORE_DIRS=") || strings.Contains(out, "7654321") {
		t.Errorf("got %v, and a host has passed or the secret is shown", err)
	}
	for _, want := range wanted {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing", want)
		}
	}
	if t.Failed() {
		t.Log(out)
	}
}

func TestOneHostsMistakeStopsEveryHost(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{"{{absent}}": "'absent' is undefined", "1.10": "YAML reads it as a fraction"} {
		out, err := checkVariables(t, map[string]string{"hosts": "[objstore]\nn1\nn2 objstore_rack=" + value}, "")
		if err == nil || !strings.Contains(out, want) || strings.Contains(out, "OBJSTORE_DIRS=") || strings.Contains(out, "the next play") {
			t.Errorf("with %s, got %v:\n%s", value, err, out)
		}
	}
}
