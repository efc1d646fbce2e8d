package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// The values of -preset.
const (
	presetLarge      = "large"
	presetParallel   = "parallel"
	presetScale      = "scale"
	presetEncryption = "encryption"
	presetChecksum   = "checksum"
	presetRebuild    = "rebuild"
)

// preset is a named measurement.
type preset struct {
	defaults string     // flags as NAME=VALUE, which the command line may override
	refuses  string     // flags that it would ignore
	passes   []barePass // timed after each run
}

func presets() map[string]preset {
	const workloads = "sizes concurrency ops layouts unsigned https sse"
	return map[string]preset{
		presetLarge:    {refuses: workloads},
		presetParallel: {refuses: workloads + " tls"},
		presetEncryption: {"reuse=true tls=on runs=81 duration=150ms", workloads + " peer",
			[]barePass{{"AES-256-GCM", gcmSeconds}}},
		presetChecksum: {"reuse=true tls=off runs=1 duration=2s ops=put unsigned=true concurrency=16 " +
			"layouts=1x1,4x1 sizes=1KiB,8KiB,64KiB,256KiB,1048575,8MiB", "ops",
			[]barePass{{"CRC64NVME", crcSeconds(crcBlock)}, {"table-driven CRC64NVME", crcSeconds(crcTablePiece)}}},
		presetRebuild: {defaults: "tls=on runs=1 duration=15s unsigned=true concurrency=16 sizes=64KiB,8MiB",
			refuses: "ops layouts https reuse peer"},
	}
}

// applyPreset refuses the given flags that the preset would ignore, and sets its defaults.
func (o *options) applyPreset(flags *flag.FlagSet, scaleOnly []string) error {
	var given []string
	flags.Visit(func(f *flag.Flag) { given = append(given, f.Name) })
	if o.preset == presetScale {
		return o.applyScale(given, scaleOnly)
	}
	p := presets()[o.preset]
	for _, name := range given {
		if slices.Contains(scaleOnly, name) {
			return fmt.Errorf("-%s needs -preset scale", name)
		}
		if slices.Contains(strings.Fields(p.refuses), name) {
			return fmt.Errorf("-preset %s does not use -%s; remove one of them", o.preset, name)
		}
	}
	if slices.Contains(o.ops, opOverwrite) {
		return errors.New("-ops overwrite needs -preset scale")
	}
	for setting := range strings.FieldsSeq(p.defaults) {
		if name, value, _ := strings.Cut(setting, "="); !slices.Contains(given, name) {
			if err := flags.Set(name, value); err != nil {
				return err
			}
		}
	}
	return nil
}

// presetGroups is groups for a preset that has workloads of its own. Otherwise, it returns nil.
func (o *options) presetGroups() (groups [][]workload) {
	switch o.preset {
	case presetParallel:
		group := func(name string, s security) []workload {
			return s.apply(combine(layouts()[name], 64<<20, []string{"get", "put"}, []int{32}))
		}
		return [][]workload{
			group("4x1", security{onlyTLS: "off"}),
			group("4x1", security{onlyTLS: "on", Unsigned: true}),
			group("4x1", security{onlyTLS: "on", Unsigned: true, HTTPS: true}),
			group("12x1", security{onlyTLS: "off", Unsigned: true}),
		}
	case presetLarge:
		four := layouts()["4x1"]
		return [][]workload{
			combine(four, 64<<20, []string{"put"}, []int{8, 1}),
			slices.Concat(
				combine(four, 64<<20, []string{"get"}, []int{8, 1}),
				combine(layouts()["4x1-one-gateway"], 64<<20, []string{"get"}, []int{8}),
				combine(four, 64<<20, []string{opColdGet}, []int{8, 1}),
			),
			combine(four, 1<<20, []string{"put"}, []int{8}),
			combine(layouts()["1x1"], 64<<20, []string{"get", opColdGet}, []int{8}),
		}
	case presetEncryption:
		for _, l := range []layout{layouts()["1x1"], layouts()["4x1-one-gateway"]} {
			var group []workload
			for _, sse := range []string{"AES256", "aws:kms"} {
				group = append(group, workload{"get", smallSize, 8, l, security{SSE: sse}},
					workload{"get", smallSize, 8, l, security{SSE: sse, Checksum: true}})
			}
			large := security{SSE: "AES256", Unsigned: true}.apply(combine(l, 64<<20, []string{"get", "put"}, []int{1}))
			groups = append(groups, append(group, large...))
		}
	case presetRebuild:
		for _, size := range o.sizes {
			for _, n := range o.conc {
				groups = append(groups, o.security.apply(combine(layouts()["7x1"], size, []string{"put", opRebuild}, []int{n})))
			}
		}
	}
	return groups
}
