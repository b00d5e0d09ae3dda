#!/bin/bash -eu
# Builds fuzz targets for ClusterFuzzLite and OSS-Fuzz. The programs compile_native_go_fuzzer_v2 and
# addStdLibCorpusToFuzzer are in their image, whose Go must be as new as go.mod says.
#
# Only targets that begin quickly are here: for each input, libFuzzer runs all of a target again, also
# what it does before f.Fuzz. "stampede fuzz" runs the others.
target() { # package, function, the directory of its seeds if it is not the usual one
	local name seeds=${3:-$1/testdata/fuzz/$2}
	name=$(tr / _ <<<"$1")_$2
	compile_native_go_fuzzer_v2 "$(go list -m)/$1" "$2" "$name"
	[ -s "$OUT/$name" ] # the program above succeeds also if it finds no target
	addStdLibCorpusToFuzzer -dir "$seeds" -fuzzer_name "$name" # libFuzzer ignores F.Add
}
: "${OUT:?is set in the image: run this only there, because it removes tests}"
# The tests of a package are built as a part of it, which does not work with those of package x_test.
grep -rlZ --include='*_test.go' '^package .*_test$' . | xargs -0 rm
target wire FuzzCheck
target wire FuzzBatch
target wire/layout FuzzRead wire/testdata/fuzz/FuzzCheck
# Any bytes choose a conversation and its changes.
target fuzz FuzzLiar wire/testdata/fuzz/FuzzCheck
target fuzz FuzzForger wire/testdata/fuzz/FuzzCheck
target fuzz FuzzLargeCluster wire/testdata/fuzz/FuzzCheck
target internal/protocol/groups FuzzTable
target internal/ipc FuzzRecords
target internal/keyfile FuzzParse
target internal/replication/port FuzzFrames
