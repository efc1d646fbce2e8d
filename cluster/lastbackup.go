package cluster

import (
	"strconv"
	"time"
)

// SettingLastBackup is when the last backup that was saved began, in Unix milliseconds.
const SettingLastBackup = "backup.last_began"

// LastBackup returns when the last saved backup began, or the zero time if none is recorded.
func (v *View) LastBackup() time.Time {
	ms, err := strconv.ParseInt(v.Setting[SettingLastBackup], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}
