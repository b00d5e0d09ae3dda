package situation

import (
	"fmt"
	"strings"
	"time"
)

// A part is what one word of a name adds to the script. Commands are separated by semicolons, and can have these words:
//
//	SLOW               the hosts at the place of the condition
//	PATHS              the paths between these and all others; INBOUND and OUTBOUND have one direction
//	HEALTHY            the hosts that are measured
//	OTHERS, LAST       all hosts but 1, and the highest id
//	BUSIEST, REST      the host that sends most, and all others
//	PEER               one of REST, which is healthy if any is
//	ZONES, AWAY        the paths between three zones, and those of LAST
//	GUARANTEE          the guarantee of the load
//	SIZE               the length of the commands of callers and streams
//	LINK               the rate and the queue of the cluster's ports
//	QUEUE              the bytes of such a queue
//	BUFFER             the same, but at most those of a slow switch
//	PACKETS            the limit on a host's packets, if there is one
//	JUMBO              the commands that give LAST an MTU of 9000
type part struct {
	setup     string // commands before the hosts start
	load      string // commands once they are together
	events    string // commands at the start of the measurement
	condition string // commands that affect a place

	lasting bool // whether the condition lasts, so that a sequencer gets time to give up its role
	planned bool // whether the condition is an operator's action, and no fault
	absent  bool // whether the hosts at its place are down until the condition begins
	returns bool // whether the condition is a replica that must catch up

	duration time.Duration // time after which the condition ends by itself, or 0

	byteRate float64 // bytes that a steady load adds to its busiest sender's history in a second; 0 for other loads
	unsteady bool    // whether there is traffic without a byteRate, such as a flood or a burst

	unicast  bool
	hiccups  bool   // whether the setup makes hosts pause now and then
	flooders string // the hosts that flood

	hosts     int
	trip      time.Duration // longest round trip between hosts, if the name sets one
	mbit      float64       // rate of each port
	lastMbit  float64       // rate of the port of LAST, if that differs
	packets   float64       // packets that each host can send in a second; 0 = no limit
	queue     time.Duration // time in which a port sends its full queue
	portBytes int           // size of a port's queue; it takes precedence over queue
	guarantee string
	size      int           // length of a command
	busiest   string        // an id, or the first or last of the healthy hosts
	healthy   string        // ids, or all; by default, the places of the conditions decide
	warm      time.Duration // time for which the load runs before the conditions begin; the seed adds up to a third
	adapt     time.Duration // time between a lasting condition at the sequencer and the measurement
	length    time.Duration // time that is measured
}

var defaults = part{hosts: 3, mbit: 1000, queue: 8 * ms, guarantee: "agreed", size: 64, busiest: "1", warm: 300 * ms, adapt: 2 * time.Second, length: 3 * time.Second}

const ms = time.Millisecond

// The sizes of a full datagram with an MTU of 1500 and 9000.
const (
	datagramBytes = 1472
	jumboBytes    = 8972
)

// stockDatagrams is the number of full datagrams that a socket holds with Linux's stock net.core.rmem_max of 208 KiB.
// The kernel doubles that value, and charges about 900 bytes more than a datagram has.
const stockDatagrams = 2 * 208 << 10 / (datagramBytes + 900)

// graded has the words that end with a degree.
var graded = map[string]func(degree float64) part{
	// Loads. A rate counts the messages or commands of one host in a second.
	"even": func(rate float64) part { return paced(64*rate, "load all GUARANTEE size 64 rate %.0f", rate) },
	"sole": func(rate float64) part { return paced(64*rate, "load BUSIEST GUARANTEE size 64 rate %.0f", rate) },
	"busy": func(rate float64) part {
		return paced(64*max(2000, rate), "load BUSIEST GUARANTEE size 64 rate 2000; load REST GUARANTEE size 64 rate %.0f", rate)
	},
	"varied": func(rate float64) part {
		return paced(8000*rate, "load HEALTHY GUARANTEE size 16..16000 rate %.0f", rate)
	},
	"steady": func(rate float64) part {
		return paced(datagramBytes*rate, "load HEALTHY GUARANTEE size 1350 rate %.0f", rate)
	},
	"bursts": func(messages float64) part { return eachSecond("size 64 times %.0f", messages) },
	"twobursts": func(messages float64) part {
		p := eachSecond("size 1350 times %.0f", messages)
		p.events = join(p.events, strings.Replace(p.events, "BUSIEST", "PEER", 1))
		return p
	},
	"large": func(kB float64) part {
		p := eachSecond("size %.0f", 1000*kB)
		p.setup = fmt.Sprintf("set message %.0f", 1000*kB)
		return p
	},
	"bulk": func(kB float64) part {
		p := loaded("every 30ms times 100000 do send BUSIEST GUARANTEE size %.0f", 1000*kB)
		p.setup = fmt.Sprintf("set message %.0f", 1000*kB)
		return p
	},
	"neighbors": func(rate float64) part { return paced(64*rate, "load REST agreed size 64 rate %.0f", rate) },
	"commands": func(rate float64) part {
		return part{setup: "service all", load: fmt.Sprintf("call HEALTHY rate %.0f", rate), byteRate: 64 * rate}
	},

	// Services. The degree is the number of callers, the window of a stream, or commands in a second.
	"callers":      func(n float64) part { return served("callers BUSIEST count %.0f size SIZE", n) },
	"stream":       func(n float64) part { return served("stream BUSIEST window %.0f size SIZE", n) },
	"streams":      func(n float64) part { return served("stream HEALTHY window %.0f size SIZE", n) },
	"calls":        func(rate float64) part { return served("call BUSIEST rate %.0f size SIZE", rate) },
	"shortcallers": func(n float64) part { return served("callers BUSIEST count %.0f size 64", n) },
	"shortcalls":   func(rate float64) part { return served("call HEALTHY rate %.0f size 64", rate) },
	"size":         func(bytes float64) part { return part{size: int(bytes)} },
	"sync":         func(n float64) part { return part{setup: fmt.Sprint("disk all sync ", millis(n))} },
	"slowdisk":     func(mbit float64) part { return lasting("disk SLOW sync 5ms rate %.0f", 1000*mbit) },
	// A replica has been away for so many ms. The column lag has the time until it answers a read.
	"returns": func(n float64) part {
		return part{condition: fmt.Sprintf("crash SLOW; wait %v; start SLOW; read SLOW", millis(n)), returns: true}
	},

	// The host with this id is the busiest, even if a condition affects it.
	"sender": func(id float64) part { return part{busiest: fmt.Sprint(id)} },

	// A host crashes when only host 1 has its last so many datagrams. The column gap has the time of the recovery.
	// Until the crash the links are fast, and a first burst opens the window, so that all these datagrams can be in flight.
	"oneholder": func(datagrams float64) part {
		return part{
			unsteady: true,
			setup:    "set notice on; set sequencer fixed",
			condition: "port all rate 100000000; send SLOW agreed size 1350 times 1500; wait 200ms;" +
				"drop stream piece of SLOW to OTHERS as data; drop nack as requests;" +
				fmt.Sprintf("send SLOW agreed size 1350 times %.0f; wait 30ms;", datagrams) +
				"port all LINK; crash SLOW; until 1 sent propose; remove data; remove requests",
		}
	},

	// Conditions that end after so many ms.
	"down":   func(n float64) part { return interrupted(n, "crash SLOW", "start SLOW") },
	"pause":  func(n float64) part { return interrupted(n, "pause SLOW", "resume SLOW") },
	"outage": func(n float64) part { return interrupted(n, "unplug SLOW", "plug SLOW") },
	"split":  func(n float64) part { return interrupted(n, "partition HEALTHY | SLOW", "partition 1 OTHERS") },
	"cut":    func(n float64) part { return interrupted(n, "cut 1-LAST", "restore 1-LAST") },

	// Lasting conditions
	"pauses":   func(n float64) part { return lasting("starve SLOW every 1s runs %v", time.Second-millis(n)) },
	"stutter":  func(n float64) part { return lasting("starve SLOW every 50ms runs %v", 50*ms-millis(n)) },
	"far":      func(n float64) part { return lasting("path PATHS delay %v", millis(n)) },
	"jitter":   func(n float64) part { return lasting("path PATHS jitter %v", millis(n)) },
	"dropouts": func(n float64) part { return lasting("path PATHS loss 0.1%% burst %v", millis(n)) },
	"slowapp":  func(n float64) part { return lasting("app SLOW slow %v", millis(n)) },
	"loss":     func(percent float64) part { return lasting("path PATHS loss %g%%", percent) },
	"lossin":   func(percent float64) part { return lasting("path INBOUND loss %g%%", percent) },
	"lossout":  func(percent float64) part { return lasting("path OUTBOUND loss %g%%", percent) },
	"reorder":  func(percent float64) part { return lasting("path PATHS reorder %g%%", percent) },
	"slowport": func(mbit float64) part { return lasting("port SLOW rate %.0f queue BUFFER PACKETS", 1000*mbit) },
	"policer": func(mbit float64) part {
		return lasting("path INBOUND rate %.0f queue 30000 excess policed", 1000*mbit)
	},
	"downloads": func(streams float64) part { return lasting("port SLOW LINK downloads %g", streams) },
	"uploads":   func(streams float64) part { return lasting("port SLOW LINK uploads %g", streams) },

	// Clusters. A distance is a round trip in ms.
	"rack": func(trip float64) part {
		return part{setup: fmt.Sprintf("network delay %v jitter %v", millis(trip/2), millis(trip/10)), trip: millis(trip)}
	},
	// Paths within a zone have so many ms of jitter from the start. Unlike the condition jitter, this is not a fault.
	"uneven": func(n float64) part { return part{setup: fmt.Sprint("network jitter ", millis(n))} },
	"zones":  func(trip float64) part { return apart("ZONES", trip) },
	"away":   func(trip float64) part { return apart("AWAY", trip) },
	"link":   func(mbit float64) part { return part{mbit: mbit} },
	"queue":  func(n float64) part { return part{queue: millis(n)} },
	"port":   func(kB float64) part { return part{portBytes: int(1000 * kB)} },
	// Each host can send so many packets in a second, as in a cloud.
	"packets": func(rate float64) part { return part{packets: rate} },
	// The last host has a link of another rate. Unlike slowport, this is not a fault, and the host is measured.
	"lastlink": func(mbit float64) part {
		return part{setup: fmt.Sprintf("port LAST rate %.0f queue QUEUE PACKETS", 1000*mbit), lastMbit: mbit}
	},

	// Times
	"warm":  func(n float64) part { return part{warm: millis(n)} },
	"adapt": func(seconds float64) part { return part{adapt: millis(1000 * seconds)} },
}

// parts has the words without a degree.
var parts = map[string]part{
	// Loads
	"sparse":    paced(64*20, "load HEALTHY GUARANTEE size 64 rate 20"),
	"even":      graded["even"](200),
	"busy":      graded["busy"](100),
	"lone":      {load: "load LAST GUARANTEE size 64 rate 2000", byteRate: 64 * 2000, healthy: "all"},
	"dense":     paced(64*9000, "load HEALTHY GUARANTEE size 64 rate 8000; load all GUARANTEE size 64 rate 1000"),
	"bursts":    graded["bursts"](2000),
	"large":     graded["large"](200),
	"steady":    graded["steady"](600),
	"mixed":     {mbit: 21, queue: 50 * ms, load: "load all any size 1..500 rate 420"},
	"flood":     flooded("BUSIEST", "load PEER agreed size 64 rate 200"),
	"soleflood": flooded("BUSIEST", ""),
	"floods":    flooded("OTHERS", "load 1 agreed size 64 rate 200"),
	"allflood":  flooded("1 OTHERS", ""),
	"pair":      {mbit: 75, queue: 100 * ms, flooders: "1 LAST", load: "load 1 LAST GUARANTEE size 1350"},
	"commands":  graded["commands"](100),

	// Host 1 sends 32 MB as fast as it can. The loads that follow in the name begin when it has finished.
	"firstflood": loaded("send 1 GUARANTEE size 16000 times 2000; send 1 agreed end; until 1 delivered end within 1m"),

	// Senders
	"unordered": {guarantee: "unordered"},
	"fifo":      {guarantee: "fifo"},
	"safe":      {guarantee: "safe"},
	"any":       {guarantee: "any"},
	"first":     {busiest: "first"},
	"last":      {busiest: "last"},

	// Conditions
	"none":       {},
	"leave":      {condition: "leave SLOW", planned: true},
	"join":       {condition: "start SLOW", planned: true, absent: true},
	"crash":      {condition: "crash SLOW"},
	"restart":    {condition: "restart SLOW"},
	"restarts":   {condition: "restart 1; wait 2s; restart 2; wait 500ms"},
	"twopauses":  {condition: "pause SLOW; when 1 sent ack 5 do resume LAST"},
	"lateresume": {condition: "pause SLOW; wait 250ms; resume LAST"},
	"twocrashes": {condition: "crash LAST; when 4 received propose do crash 4"},
	"twoslow":    {lasting: true, healthy: "3 4 5", condition: "starve 1 every 800ms runs 480ms; port 2 rate 50000 queue 300000 uploads 2"},
	"pauses":     graded["pauses"](150),
	"stutter":    graded["stutter"](10),
	"halftime":   lasting("starve SLOW every 100ms runs 50ms"),
	"freezes":    {condition: "starve SLOW every 3s runs 2.5s"},
	"inturn":     {condition: "starve 1 every 3s runs 2.5s; starve 2 every 3.2s runs 2.7s; starve 3 every 2.9s runs 2.4s"},
	"absent":     {condition: "starve 4 every 526ms runs 168ms; path 5-1 5-2 5-3 5-4 delay 30ms"},
	"far":        graded["far"](20),
	"jitter":     graded["jitter"](4),
	"slowport":   graded["slowport"](10),
	"policer":    graded["policer"](10),
	"policers":   lasting("network rate 10000 queue 30000 excess policed"),
	"multicast":  lasting("port SLOW LINK multicast 10000"),
	"download":   lasting("port SLOW rate 40000 queue 256000 downloads 1"),
	"upload":     lasting("port SLOW rate 40000 queue 256000 uploads 1"),

	// Clusters
	"unicast":     {setup: "set transport unicast", unicast: true},
	"stock":       {setup: fmt.Sprintf("set window %d; set buffer %[1]d", stockDatagrams)},
	"twolinks":    {setup: "set links 2"},
	"jumbo":       {setup: "JUMBO"},
	"fixed":       {setup: "set sequencer fixed"},
	"fixedwindow": {setup: "set congestion off"},
	"notice":      {setup: "set notice on"},
	"somemiss":    {setup: "set notice on; drop leave to 3"},
	"allmiss":     {setup: "set notice on; drop leave"},
	"remote":      {setup: "path 3-1 3-2 delay 20ms", healthy: "1 2"},
	"hiccups2":    {hiccups: true, setup: "starve 1 every 1s runs 970ms; starve 2 every 930ms runs 900ms"},
	"hiccups":     {hiccups: true, setup: "starve 1 every 1s runs 970ms; starve 2 every 930ms runs 900ms; starve 3 every 870ms runs 840ms"},
	"tight":       {mbit: 6, queue: 85 * ms},

	// Times
	"late": {load: "wait 8s; handoff 2 to 1; handoff 3 to 1"},
	"long": {}, // The table runs such a row only with its flag -long.
}

func millis(n float64) time.Duration { return time.Duration(n*1000+0.5) * time.Microsecond }

func loaded(format string, args ...any) part { return part{load: fmt.Sprintf(format, args...)} }

// paced returns a steady load.
func paced(byteRate float64, format string, args ...any) part {
	return part{load: fmt.Sprintf(format, args...), byteRate: byteRate}
}

// served returns a load on a service whose messages can have 1 MiB, as they can by default outside the simulator.
func served(format string, degree float64) part {
	return part{setup: "set message 1048576; service all", load: fmt.Sprintf(format, degree)}
}

// flooded returns floods from some hosts beside another load. Unless the name has a link, it is slow and cheap to simulate.
func flooded(hosts, beside string) part {
	return part{mbit: 40, queue: 50 * ms, flooders: hosts, load: join("load "+hosts+" GUARANTEE size 1350", beside)}
}

// eachSecond returns a light load, beside which the busiest host sends much at once in each second.
func eachSecond(format string, degree float64) part {
	return part{
		load:    "load HEALTHY agreed size 64 rate 200",
		events:  "every 1s times 3 do send BUSIEST GUARANTEE " + fmt.Sprintf(format, degree),
		busiest: "2",
	}
}

func lasting(format string, args ...any) part {
	return part{condition: fmt.Sprintf(format, args...), lasting: true}
}

// interrupted returns a condition that ends by itself. The script command "every" runs end twice: before begin, where
// it has no effect, and again after length ms.
func interrupted(length float64, begin, end string) part {
	return part{condition: fmt.Sprintf("every %v times 2 do %s; %s", millis(length), end, begin), duration: millis(length)}
}

// apart returns a cluster in which some paths have a round trip of so many ms.
func apart(paths string, trip float64) part {
	return part{setup: fmt.Sprintf("path %s delay %v jitter %v", paths, millis(trip/2), millis(trip/20)), trip: millis(trip)}
}
