package recovery

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

// damageGroup gives a node's replica of a group many blocks of rows, and corrupts one of them.
func (s site) damageGroup(name string, g ident.Group) {
	marker := []byte(rand.Text())
	s.with(name, func(n *Node, found *survey) {
		r := (&Plan{survey: found, self: n}).chooseSource(g).best
		store, err := openStore(filepath.Join(n.folders[0].Dir, folder.MetaDir), false)
		check(s.t, err)
		to := host.Restart{Group: g, Replica: r.Replica, Term: r.Term, Index: r.LastIndex, Members: r.Configs[0]}
		check(s.t, store.Replace(to, func(rw host.ReadWriter) (err error) {
			for i := 0; i < 500 && err == nil; i++ {
				value := make([]byte, 1024)
				rand.Read(value)
				if i == 250 {
					copy(value[500:], marker)
				}
				err = rw.Set(fmt.Appendf(nil, "\xfe%03d", i), value)
			}
			return err
		}))
		check(s.t, store.Close())
	})
	tables, err := filepath.Glob(filepath.Join(s.dir, name, "meta/state/*.sst"))
	check(s.t, err)
	for _, table := range tables {
		content, err := os.ReadFile(table)
		check(s.t, err)
		if at := bytes.Index(content, marker); at >= 0 {
			content[at] ^= 1
			check(s.t, os.WriteFile(table, content, 0o600))
		}
	}
}

// spansOf returns the spans that a node has of each group but 2.
func (s site) spansOf(name string) map[ident.Group][]metadata.Span {
	spans := map[ident.Group][]metadata.Span{}
	s.with(name, func(_ *Node, found *survey) {
		for _, r := range found.survivors[0].Replicas {
			if r.Group != 2 && len(r.Spans) > 0 {
				spans[r.Group] = r.Spans
			}
		}
	})
	return spans
}

func TestOneCorruptBlockCostsOnlyItsGroup(t *testing.T) {
	steps := []step{stepConfig, stepCleanUp, ""}
	if testing.Short() {
		steps = steps[:1]
	}
	for _, at := range steps {
		t.Run(fmt.Sprint("interrupted at ", at), func(t *testing.T) {
			t.Parallel()
			s, o := newSite(t), Options{Lost: []string{"n1", "n2"}}
			want := s.spansOf("n3")
			s.damageGroup("n3", 2)
			_, err := s.recover("n3 n4", o)
			if text := fmt.Sprint(err); strings.Count(text, "(buckets:") != 1 || !strings.Contains(text, "group 2 (") || !strings.Contains(text, "is damaged") {
				t.Fatalf("the refusal is: %v", err)
			}
			o.EmptyGroups = []ident.Group{2}
			if at != "" {
				s.interrupt("n3 n4", o, at)
			}
			_, err = s.recover("n3 n4", o)
			check(t, err)
			for _, g := range s.checkRecovered("n3 n4").Recovery.Groups {
				if (g.Source == cluster.SourceSurvivor) == (g.Group == 2) {
					t.Errorf("recorded %+v", g)
				}
			}
			if got := s.spansOf("n3"); len(want) == 0 || !reflect.DeepEqual(got, want) {
				t.Errorf("the spans are %+v, expected %+v", got, want)
			}
		})
	}
}

func TestAReplicaInADamagedStoreIsNoPartOfAMajority(t *testing.T) {
	s := newSite(t)
	s.damageGroup("n2", 2)
	p, err := s.recover("n2 n3 n4", Options{Lost: []string{"n1"}})
	check(t, err)
	s.checkRecovered("n2 n3 n4")
	if g := p.record.Groups[1]; g.Source != cluster.SourceSurvivor {
		t.Errorf("recorded %+v", g)
	}
}
