package main

import "time"

// rows names the rows of the table: a load, a condition, its place, and further parts. They cover the pairs of these,
// and not their whole product.
const rows = `
	sparse/none/all  sparse/none/all/9  sparse/crash/sequencer  sparse/restart/follower/5  sparse/pauses/sequencer
	sparse/far/sequencer  sparse/jitter/all  sparse/loss30/sequencer  sparse/loss80/follower/20s  sparse/loss85/follower/5/20s
	sparse/loss30/follower/9/unicast  sparse/slowport/follower  sparse/download/sequencer  sparse/inturn/all/120s
	sparse/freezes/sequencer/20s  sparse/freezes/follower/20s

	even/none/all  even/none/all/5/unicast  even/none/all/hiccups  even/crash/follower  even/crash/sequencer/9
	even/restart/sequencer  even/pauses/follower/5  even/pauses/sequencer  even/stutter/sequencer/5  even/far/follower/9
	even/far/sequencer/hiccups  even/far/all  even/jitter/sequencer  even/loss2/all  even/loss10/sequencer
	even/loss30/follower/5  even/loss60/follower  even/slowport/sequencer  even/upload/sequencer  even/download/follower/unicast
	even/twopauses/two/5  even/absent/two/5/20s  even/lateresume/two/5/1s  even/twoslow/sequencer/5
	even/freezes/sequencer/fixed/20s  even/crash/sequencer/5/notice/1s  even/crash/sequencer/5/somemiss/1s
	even/crash/sequencer/5/allmiss/1s  even/crash/follower/5/somemiss/1s  even/twocrashes/two/5/notice/1s  even/twocrashes/two/5/somemiss/1s

	busy/none/all  busy/none/all/5/hiccups  busy/crash/follower  busy/restart/sequencer  busy/pauses/sequencer
	busy/far/sequencer  busy/far/follower  busy/jitter/sequencer/5  busy/loss10/sequencer  busy/loss30/follower/unicast
	busy/slowport/follower  busy/upload/sequencer  lone/none/all  lone/far/follower

	dense/crash/follower/1s  dense/pauses/follower/1s  dense/loss30/two/5/1s  dense/twopauses/two/5/1s

	bursts/none/all  bursts/crash/follower  bursts/restart/sequencer  bursts/pauses/follower/5  bursts/far/follower
	bursts/jitter/all  bursts/loss10/follower  bursts/slowport/follower  bursts/download/follower
	large/none/all  large/crash/follower  large/pauses/follower  large/slowport/follower/5  large/none/all/remote

	steady/slowport/follower/5/8s  steady/slowport/follower/unicast/8s  steady/slowport/sequencer/8s  steady/slowport/all
	steady/policer/follower/8s  steady/crash/follower/tight  steady/pauses/follower/tight  steady/loss10/follower/tight
	steady/far/follower/tight  mixed/policers/all/7  mixed/policers/all/9/long
  heavy/loss30/follower/1s  steady/loss10/follower/remote  heavy/port100/follower/5/long

	flood/none/all  flood/none/all/5/unicast  flood/none/all/hiccups  flood/crash/follower  flood/restart/follower
	flood/pauses/sequencer  flood/stutter/follower  flood/far/sequencer  flood/far/follower  flood/jitter/follower
	flood/loss2/all  flood/loss10/sequencer  flood/loss30/follower  flood/slowport/sequencer  flood/slowport/follower
	flood/policer/follower  flood/multicast/follower  flood/download/follower  flood/upload/follower

	floods/none/all/5  floods/none/all/9/deep  floods/none/all/5/shallow  floods/crash/sequencer/5  pair/longer/follower/unicast
	floods/jitter/sequencer  floods/loss10/all  floods/slowport/sequencer/7  floods/download/all  floods/far/all
	flood/jitter/all/fast/1s/long  flood/longer/follower/fast/1s/long  floods/none/all/9/unicast/long

	commands/none/all  commands/none/all/remote/hiccups2/late  commands/restarts/all/remote/8s  commands/crash/follower
	commands/crash/sequencer/5  commands/halftime/sequencer/hiccups/late  commands/far/sequencer/hiccups/late  commands/jitter/follower
	commands/loss30/sequencer  commands/slowport/follower  commands/upload/sequencer  commands/crash/sequencer/notice/1s
`

// A part is what one word in the name of a row adds to its script. Commands are separated by semicolons, and can have
// these words:
//
//	SLOW     the hosts at the place of the condition; the first sequencer is 1
//	PATHS    the paths between these and all others
//	HEALTHY  the hosts that are measured: the others, or all if the condition is everywhere
//	OTHERS   all hosts but 1
//	LAST     the highest id
type part struct {
	setup, load, condition string
	lasting                bool // whether the condition lasts, so that the cluster gets time to adapt to it

	hosts   int
	healthy string
	length  time.Duration // time that is measured
}

const (
	// Low rates keep floods cheap.
	slowLinks = "port all rate 40000 queue 256000"
	light     = "load HEALTHY agreed size 64 rate 200"
)

var parts = map[string]part{
	// Loads
	"sparse":   {load: "load HEALTHY agreed size 64 rate 20"},
	"even":     {load: "load all agreed size 64 rate 200"},
	"busy":     {load: "load 1 agreed size 64 rate 2000; load OTHERS agreed size 64 rate 100"},
	"lone":     {load: "load LAST agreed size 64 rate 2000", healthy: "all"},
	"dense":    {load: "load HEALTHY agreed size 64 rate 9000; load SLOW agreed size 64 rate 1000"},
	"bursts":   {load: light, condition: "every 1s times 3 do send 2 agreed size 64 times 2000"},
	"large":    {setup: "set message 200000", load: light, condition: "every 1s times 3 do send 2 agreed size 200000"},
	"steady":   {load: "load HEALTHY agreed size 1350 rate 600"},
	"heavy":    {load: "load HEALTHY agreed size 1350 rate 3000"},
	"mixed":    {setup: "port all rate 21000 queue 128000", load: "load all any size 1..500 rate 420"},
	"flood":    {setup: slowLinks, load: "load 1 agreed size 1350; load 2 agreed size 64 rate 200"},
	"floods":   {setup: slowLinks, load: "load OTHERS agreed size 1350; load 1 agreed size 64 rate 200"},
	"pair":     {setup: "port all rate 75000 queue 1000000", load: "load 1 LAST agreed size 1350"},
	"commands": {setup: "service all", load: "call HEALTHY rate 100"},

	// Conditions
	"none":       {},
	"crash":      {condition: "crash SLOW"},
	"restart":    {condition: "restart SLOW"},
	"restarts":   {condition: "restart 1; wait 2s; restart 2; wait 500ms"},
	"twopauses":  {condition: "pause SLOW; when 1 sent ack 5 do resume LAST"},
	"lateresume": {condition: "pause SLOW; wait 250ms; resume LAST"},
	"twocrashes": {condition: "crash LAST; when 4 received propose do crash 4"},
	"twoslow":    {lasting: true, healthy: "3 4 5", condition: "starve 1 every 800ms runs 480ms; port 2 rate 50000 queue 300000 uploads 2"},
	"pauses":     {lasting: true, condition: "starve SLOW every 1s runs 850ms"},
	"stutter":    {lasting: true, condition: "starve SLOW every 50ms runs 40ms"},
	"halftime":   {lasting: true, condition: "starve SLOW every 100ms runs 50ms"},
	"freezes":    {condition: "starve SLOW every 3s runs 2.5s"},
	"inturn":     {condition: "starve 1 every 3s runs 2.5s; starve 2 every 3.2s runs 2.7s; starve 3 every 2.9s runs 2.4s"},
	"absent":     {condition: "starve 4 every 526ms runs 168ms; path 5-1 5-2 5-3 5-4 delay 30ms"},
	"far":        {lasting: true, condition: "path PATHS delay 20ms"},
	"longer":     {lasting: true, condition: "path PATHS delay 2.3ms"},
	"jitter":     {lasting: true, condition: "path PATHS jitter 4ms"},
	"loss2":      {lasting: true, condition: "path PATHS loss 2%"},
	"loss10":     {lasting: true, condition: "path PATHS loss 10%"},
	"loss30":     {lasting: true, condition: "path PATHS loss 30%"},
	"loss60":     {lasting: true, condition: "path PATHS loss 60%"},
	"loss80":     {lasting: true, condition: "path PATHS loss 80%"},
	"loss85":     {lasting: true, condition: "path PATHS loss 85%"},
	"slowport":   {lasting: true, condition: "port SLOW rate 10000 queue 128000"},
	"port100":    {lasting: true, condition: "port SLOW rate 100000 queue 128000"},
	"policer":    {lasting: true, condition: "path 1>3 2>3 rate 10000 queue 30000 excess policed"},
	"policers":   {lasting: true, condition: "network rate 10000 queue 30000 excess policed"},
	"multicast":  {lasting: true, condition: "port SLOW rate 40000 queue 256000 multicast 10000"},
	"download":   {lasting: true, condition: "port SLOW rate 40000 queue 256000 downloads 1"},
	"upload":     {lasting: true, condition: "port SLOW rate 40000 queue 256000 uploads 1"},

	// Clusters; the default has three hosts, multicast and 1 Gbit/s
	"5":        {hosts: 5},
	"7":        {hosts: 7},
	"9":        {hosts: 9},
	"unicast":  {setup: "set transport unicast"},
	"fixed":    {setup: "set sequencer fixed"},
	"notice":   {setup: "set notice on"},
	"somemiss": {setup: "set notice on; drop leave to 3"},
	"allmiss":  {setup: "set notice on; drop leave"},
	"remote":   {setup: "path 3-1 3-2 delay 20ms", healthy: "1 2"},
	"hiccups2": {setup: "starve 1 every 1s runs 970ms; starve 2 every 930ms runs 900ms"},
	"hiccups":  {setup: "starve 1 every 1s runs 970ms; starve 2 every 930ms runs 900ms; starve 3 every 870ms runs 840ms"},
	"tight":    {setup: "port all rate 6000 queue 64000"},
	"deep":     {setup: "port all rate 11000 queue 1200000"},
	"shallow":  {setup: "port all rate 40000 queue 32000"},
	"fast":     {setup: "port all rate 500000 queue 1000000"},

	// Times; the default is to measure for 3 s
	"1s":   {length: time.Second},
	"8s":   {length: 8 * time.Second},
	"20s":  {length: 20 * time.Second},
	"120s": {length: 120 * time.Second},
	"late": {load: "wait 8s; handoff 2 to 1; handoff 3 to 1"},
	"long": {}, // only with the flag -long
}
