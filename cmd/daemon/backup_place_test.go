package daemon

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestDefaultBackupDir(t *testing.T) {
	installed := strings.Replace(minimal, `data_dir = "data"`, `data_dir = "/var/lib/chancery/data"`, 1)
	for _, c := range []struct {
		name, text string
		environ    []string
		want       string
	}{
		{"installed", installed, nil, "/var/backups/chancery"},
		{"anywhere else", minimal, nil, ""},
		{"turned off", installed + "[backup]\ndir = ''\n", nil, ""},
		{"turned off by the environment", installed, []string{"CHANCERY_BACKUP_DIR="}, ""},
		{"chosen", installed + "[backup]\ndir = '/mnt/backups'\n", nil, "/mnt/backups"},
		{"under another root", minimal, []string{"CHANCERY_DATA_DIR=/jail/var/lib/chancery/data"}, "/jail/var/backups/chancery"},
	} {
		if got := must(LoadConfig(writeTemp(t, c.text), c.environ))(t); got.Backup.Dir != c.want {
			t.Errorf("%s: backup.dir = %q, want %q", c.name, got.Backup.Dir, c.want)
		}
	}
	development := writeTemp(t, developmentMark+"\n"+installed)
	if got := must(LoadConfig(development, nil))(t).Backup.Dir; got != filepath.Join(filepath.Dir(development), "backup") {
		t.Errorf("a development node has backup.dir = %q", got)
	}
	if got := installedBackupDir("/etc/chancery", "/srv/chancery"); got != "/var/backups/chancery" {
		t.Errorf("an installed node with another data_dir has %q", got)
	}
}

func TestSeparateVolume(t *testing.T) {
	const dir, dataDir = "/var/backups/chancery", "/var/lib/chancery/data"
	hostDisk := fakeFileSystems(true, "", dataDir)
	hostDisk.device = func(path string) (uint64, bool) {
		return map[string]uint64{dataDir: 1, dir: 2, "/etc/hosts": 2}[path], true
	}
	partition := fakeFileSystems(false, "", dir)
	partition.remote = func(string) bool { return false }
	for name, c := range map[string]struct {
		fileSystems fileSystems
		want        bool
	}{
		"a mounted volume":            {fakeFileSystems(false, "", dir), true},
		"another partition":           {partition, false},
		"one disk":                    {fakeFileSystems(false, ""), false},
		"the system's disk":           {fakeFileSystems(false, "", dataDir), false},
		"the system's /var":           {fakeFileSystems(false, "", dataDir, "/var"), false},
		"tmpfs":                       {fakeFileSystems(false, dir, dir), false},
		"a container's host's volume": {hostDisk, false},
	} {
		if got := c.fileSystems.isSeparateVolume(dir, dataDir); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
	if fakeFileSystems(false, "", "/mnt").isSeparateVolume("/mnt/backups", "/mnt/data") {
		t.Error("the data's own volume counts")
	}
	if fakeFileSystems(false, "").isSeparateVolume("/missing", dataDir) {
		t.Error("a missing directory counts")
	}
}
