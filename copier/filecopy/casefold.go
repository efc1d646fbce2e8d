package filecopy

import (
	"fmt"
	"os"
	"strings"
)

// ignoresCase reports whether the file system takes README and readme for one name, as exFAT and
// most SMB shares do. Where it cannot create a file, no key can overwrite another's either.
func ignoresCase(root *os.Root) bool {
	name := newPartialName()
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return false
	}
	lockPartial(f)
	_, err = root.Lstat(strings.ToUpper(name))
	_ = f.Close()         // nothing was written
	_ = root.Remove(name) // or else the next run does
	return err == nil
}

// claim refuses a name if another key has taken its file or folder with different case. Only on a
// file system that ignores case does an open folder remember its names for this.
func (f *folder) claim(name string) error {
	if !f.tree.ignoresCase {
		return nil
	}
	if f.claimed == nil {
		f.claimed = map[string]string{}
	}
	folded := strings.ToUpper(name)
	if first, ok := f.claimed[folded]; ok && first != name {
		return fmt.Errorf("the file system ignores case, and another key has taken the name %q; "+
			"leave one out with --exclude, or copy elsewhere", f.path+first)
	}
	f.claimed[folded] = name
	return nil
}
