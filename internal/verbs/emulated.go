package verbs

import "golang.org/x/sys/unix"

// EmulatedSysfs reports whether SysfsRoot is an ordinary folder. Its devices then do not come from the kernel, and their speed
// says nothing about hardware.
func EmulatedSysfs() bool {
	var fs unix.Statfs_t
	root := SysfsRoot()
	return root != "/sys" && unix.Statfs(root, &fs) == nil && fs.Type != unix.SYSFS_MAGIC
}
