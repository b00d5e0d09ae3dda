// The tools that check the source. They are not in go.mod, so that modules which import Stampede do not get them.
// To get a newer one: go get -modfile=.ci/tools.mod -tool honnef.co/go/tools/cmd/staticcheck@latest
module tools

go 1.27.0

tool honnef.co/go/tools/cmd/staticcheck

require (
	github.com/BurntSushi/toml v1.6.0 // indirect
	golang.org/x/exp/typeparams v0.0.0-20261113113407-e3970619a1a4 // indirect
	golang.org/x/mod v0.44.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/tools v0.54.0 // indirect
	honnef.co/go/tools v0.8.2 // indirect
)
