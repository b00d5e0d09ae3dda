package main

// rows names the rows of the table: see package situation for the words. They cover the pairs of loads, conditions and
// places, and not their whole product. Costly rows end with /long, and so do those with links below 100 Mbit/s.
const rows = `
	sparse/none/all  sparse/crash/sequencer  sparse/restart/follower/5  sparse/pauses/sequencer
	sparse/far/sequencer  sparse/jitter/all  sparse/loss30/sequencer  sparse/loss80/follower/20s  sparse/loss85/follower/5/20s
	sparse/loss30/follower/9/unicast  sparse/download/sequencer  sparse/inturn/all/120s
	sparse/freezes/sequencer/20s  sparse/freezes/follower/20s

	even/none/all  even/none/all/5/unicast/1s  even/none/all/hiccups  even/crash/follower  even/crash/sequencer/9/1s
	even/restart/sequencer  even/pauses/sequencer  even/stutter/sequencer/5
	even/far/sequencer/hiccups  even/far/all  even/jitter/sequencer  even/loss2/all  even/loss10/sequencer
	even/loss30/follower/5  even/loss60/follower  even/slowport/sequencer  even/upload/sequencer  even/download/follower/unicast
	even/twopauses/two/5  even/absent/two/5/20s  even/lateresume/two/5/1s  even/twoslow/sequencer/5
	even/freezes/sequencer/fixed/20s  even/crash/sequencer/5/notice/1s  even/crash/sequencer/5/somemiss/1s
	even/crash/sequencer/5/allmiss/1s  even/crash/follower/5/somemiss/1s  even/twocrashes/two/5/notice/1s  even/twocrashes/two/5/somemiss/1s

	busy/none/all  busy/none/all/5/hiccups  busy/crash/follower  busy/restart/sequencer  busy/pauses/sequencer
	busy/far/sequencer  busy/far/follower  busy/jitter/sequencer/5/1s  busy/loss10/sequencer  busy/loss30/follower/unicast
	busy/upload/sequencer  lone/none/all  lone/far/follower

	dense/crash/follower/1s  dense/pauses/follower/1s  dense/loss30/two/5/1s  dense/twopauses/two/5/1s

	bursts/none/all  bursts/crash/follower  bursts/restart/sequencer  bursts/pauses/follower/5  bursts/far/follower
	bursts/jitter/all  bursts/loss10/follower  bursts/slowport/follower  bursts/download/follower
	large/none/all  large/crash/follower  large/pauses/follower  large/slowport/follower/5  large/none/all/remote

	steady/slowport/follower/unicast/8s  steady/slowport/sequencer/8s  steady/slowport/all
	steady/policer/follower/8s/long  steady/crash/follower/tight/long  steady/pauses/follower/tight/long  steady/loss10/follower/tight/long
	steady2000/far/follower/link20/queue85/long  mixed/policers/all/9/long
	steady3000/loss30/follower/1s  steady/loss10/follower/remote	steady3000/slowport100/follower/5/long

	flood/none/all/long  flood/none/all/5/unicast/long  flood/none/all/hiccups/long  flood/crash/follower/long  flood/restart/follower/long
	flood/pauses/sequencer/long  flood/far/sequencer/long  flood/far/follower/long  flood/jitter/follower/long
	flood/loss2/all/long  flood/loss30/follower/long  flood/slowport/sequencer/long  flood/slowport/follower/long
	flood/policer/follower/long  flood/multicast/follower/long  flood/download/follower/long  flood/upload/follower/long

	floods/none/all/9/link11/queue870/long  floods/none/all/5/queue6.4/long  floods/crash/sequencer/5/1s/long  pair/far2.3/follower/unicast/long
	floods/loss10/all/long  floods/download/all/long  floods/far/all/long
	flood/jitter/all/link500/queue16/1s/long  flood/far2.3/follower/link500/queue16/1s/long  floods/none/all/9/unicast/long

	even/pauses50/sequencer/unicast/zones2/adapt6  even/loss30/sequencer/unicast/zones5/adapt6  busy20/none/all/unicast/away2/last/1s
	steady2500/downloads1/follower/link100/queue120/6s/long  floods/cut900/all/4/safe/link45/queue19/2s/long
	flood/none/all/16/unicast/zones0.5/last/link300/1s  flood/none/all/5/unicast/last/1s/long  flood/loss10/sequencer/5/unicast/last/1s/long
	allflood/none/all/unicast/link100/queue20/500ms  twobursts190/slowport5/follower/unicast/link30/queue17/long
	allflood/none/all/7/link20/queue30/1s/long  steady280/slowport2.6/follower/5/unicast/zones1.9/link20/queue74/long
	flood/leave/sequencer/5/away2.1/last/link36/queue34/long  flood/pauses22/sequencer/5/away2.7/last/link37/queue8.5/long

	commands/none/all  commands/none/all/remote/hiccups2/late  commands/restarts/all/remote/8s  commands/crash/follower
	commands/crash/sequencer/5  commands/halftime/sequencer/hiccups/late  commands/far/sequencer/hiccups/late
	commands/loss30/sequencer  commands/slowport/follower  commands/upload/sequencer  commands/crash/sequencer/notice/1s

	even/none/all/safe/1s  sparse/none/all/5/safe  even/crash/follower/safe/1s  flood/none/all/safe/1s/long  even/none/all/fifo/1s
	even/leave/sequencer/1s  even/leave/follower/5/unicast/1s  even/join/follower/1s  flood/leave/follower/1s/long
	busy20/none/all/last/1s  flood/none/all/last/1s/long  even20/none/all/16/1s  even20/crash/sequencer/16/unicast/zones2/1s
	soleflood/none/all/zones2/link10000/queue1/100ms  steady600/downloads1/follower/link25/queue200/long

	even/none/all/unicast/zones2/1s  even/none/all/5/unicast/zones5/safe/1s  busy20/none/all/unicast/zones2/last/1s
	even/loss2/all/unicast/zones2/1s  bursts/none/all/unicast/zones2  flood/none/all/unicast/zones2/1s/long  commands/none/all/unicast/zones2/1s

	callers1/none/all/sync1/500ms  callers64/none/all/sync3/500ms  callers1000/none/all/sync30/300ms  callers64/none/all/sync3/zones5/500ms
	stream64/none/all/sync3/500ms  stream64/none/all/size100000/link40/queue50/1s/long  stream64/none/all/size60000/sync200/link40/queue50/1s/long
	calls2000/none/all/sync0.2/zones5/500ms  callers64/slowdisk1/follower/sync3/500ms
	streams64/returns2000/follower/size20000/link40/queue50/10s/long  callers64/returns2000/follower/size16000/last/link40/queue50/6s/long
	calls130/returns3000/follower/size16000/link40/queue50/4s/long  streams64/returns2000/follower/size20000/link40/queue50/5/10s/long

	soleflood/neighbors1000/none/all/3/rack0.1/link10000/port4000/warm20/20ms
	soleflood/neighbors1000/none/all/16/rack0.1/link10000/port4000/warm20/20ms
	soleflood/neighbors300/none/all/64/rack0.1/link10000/port4000/warm20/20ms/long
	soleflood/neighbors1000/none/all/3/rack0.1/link25000/port4000/warm20/20ms/long
	soleflood/neighbors1000/none/all/16/rack0.1/link25000/port4000/warm20/20ms/long
	soleflood/neighbors300/none/all/64/rack0.1/link25000/port4000/warm20/20ms/long
	soleflood/neighbors1000/none/all/3/stock/rack0.04/link10000/port4000/warm20/20ms
	soleflood/neighbors1000/none/all/5/stock/rack0.04/link10000/port4000/warm20/20ms
	soleflood/neighbors1000/none/all/16/stock/rack0.04/link10000/port4000/warm20/20ms
	flood/neighbors570/none/all/8/stock/rack0.12/first/link1600/port850/warm20/20ms
	bulk1000/neighbors50/none/all/16/rack0.1/link25000/port4000/warm50/90ms
	soleflood/neighbors2000/none/all/rack0.03/link25000/lastlink10000/port128/warm60/40ms
	soleflood/neighbors2000/loss0.05/all/rack0.03/link25000/lastlink10000/port128/warm60/40ms/long
	flood/neighbors300/none/all/32/unicast/rack0.05/first/link10000/port3600/warm30/30ms/long
	flood/none/all/unicast/zones2/last/link10000/port1250/warm100/100ms
	flood/lossout11/sequencer/unicast/zones5/last/link1000/port500/500ms
	soleflood/neighbors130/none/all/4/unicast/zones4.6/first/link2800/port590/warm190/76ms
	flood/neighbors300/none/all/12/away3/first/link1200/port3000/warm140/60ms
	sparse/oneholder400/second/4/unicast/link100/port155/2s
	floods/none/all/5/rack0.05/link10000/port500/warm20/20ms  flood/crash/follower/link1000/port1000/warm50/500ms
	busy/loss1/all/rack0.05/link10000/port1000/1s

	soleflood/neighbors1000/none/all/12/rack0.1/last/link10000/port4000/warm20/20ms
	neighbors1000/firstflood/soleflood/none/all/5/rack0.1/last/link10000/port4000/warm1/20ms
	soleflood/neighbors1000/jitter0.2/follower/5/rack0.1/link10000/port4000/warm20/20ms
	soleflood/neighbors1000/jitter0.4/all/12/rack0.1/link10000/port4000/warm1/adapt0.15/20ms/long
	soleflood/neighbors1000/none/all/16/jumbo/rack0.1/link10000/port4000/warm20/20ms
	flood/neighbors340/none/all/7/rack0.19/first/link1900/port290/warm24/30ms
	soleflood/neighbors480/none/all/7/rack0.3/first/link5700/port470/warm27/30ms
	soleflood/neighbors1000/none/all/12/rack0.05/uneven0.1/link10000/port1000/warm80/20ms/long
	soleflood/neighbors1000/none/all/8/rack0.05/uneven0.2/link10000/port1000/warm80/20ms/long
	soleflood/neighbors1000/loss1/all/5/fixedwindow/rack0.05/link10000/port4000/warm20/40ms/long

	even8000/none/all/5/unicast/link10000/packets100000/warm60/50ms  even800/none/all/5/unicast/link10000/packets10000/300ms
	even18750/none/all/16/unicast/link10000/packets100000/warm40/40ms/long  steady3500/none/all/16/unicast/warm30/50ms/long

	steady2000/outage100/follower/16/rack0.04/port128/warm20/220ms
	steady2000/split100/four/16/rack0.04/port128/warm20/220ms/long
	steady2000/split100/four/16/twolinks/rack0.04/port128/warm20/220ms/long
	steady6000/outage100/follower/5/unicast/rack0.04/port128/warm20/220ms
	steady40000/outage10/follower/7/rack0.04/link10000/port500/warm10/30ms
	steady2000/outage100/follower/5/away5/port128/warm100/300ms
	steady5400/split70/follower/12/stock/rack0.057/link1000/port200/warm36/150ms/long
`
