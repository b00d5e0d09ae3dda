package main

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"stampede/internal/daemon"
)

// lastRelease is the newest version in CHANGELOG.md.
const lastRelease = daemon.Release

// tag is the version of a released program: go build -ldflags "-X main.tag=v1.2.3".
var tag string

func versionLine() string {
	return fmt.Sprintf("stampede %s %s %s/%s", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// version returns the tag that the program was built from. Without a tag, it returns
// the last release and the commit, as in 0.20.0+0123456789ab.
func version() string {
	info, _ := debug.ReadBuildInfo()
	return versionOf(tag, cmp.Or(info, &debug.BuildInfo{}))
}

// commitVersion is the version that the go command makes up for a commit without a tag.
var commitVersion = regexp.MustCompile(`^v.*[.-]\d{14}-([0-9a-f]{12})`)

func versionOf(tag string, info *debug.BuildInfo) string {
	v := cmp.Or(tag, commitVersion.ReplaceAllString(info.Main.Version, "$1"))
	switch {
	case v == "" || v == "(devel)": // the go command has found or looked for no repository
		return lastRelease + "+devel"
	case !strings.Contains(v, "."): // a commit
		return lastRelease + "+" + strings.NewReplacer("+", ".", "-", ".").Replace(v)
	}
	return strings.TrimPrefix(v, "v")
}
