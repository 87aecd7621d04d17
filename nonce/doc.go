// Package nonce defines how the nodes of a network search a range of numbers together: jobs, their kinds, their division into cells, and
// their progress and results. The package is pure and does no I/O. Package worker runs the jobs.
//
// All of this is ordinary replicated state, with each key in the namespace of the node that publishes it. <job> is 32 lowercase hex
// digits: the first 16 bytes of SHA-256(submitter | value of work/<job>). A definition therefore cannot change, and no other node can
// publish it.
//
//	key                   owner      value (JSON, at most 64 KiB, unknown fields ignored, 64-bit numbers as decimal strings)
//	work/<job>            submitter  {"kind":"sha256d","payload":"<hex>","range":"2080000000:2090000000","target":"<64 hex>",
//	                                  "stop":"first","cell":"125000","name":"genesis","submitted":"1763823000000"}
//	                                 deleting it ends the job, and discards its results
//	work/<job>/lease      worker     {"cells":"12,17:20","lost":"4"}: cells being scanned, and cells held when it last died
//	work/<job>/done/<n>   worker     {"cells":"0:12,13","results":"1"}: finished cells, which count once that many of its
//	                                 results have arrived; the segments n = 0, 1, .. are combined
//	work/<job>/found      worker     {"results":[{"nonce":"2083236893","hash":"<64 hex>"}]}; one hash checks each
//	work/<job>/end        submitter  {"done":"10000000","results":[{"nonce":"2083236893","hash":"<64 hex>","worker":"<64 hex>"}]}:
//	                                 the nonces searched when the job ended, and the results with their workers. It keeps the job
//	                                 finished when its workers are forgotten or delete their own records
//	work/<job>/status     worker     {"declined":"paused"}: why it takes no part; {} if it takes part and reports shares
//	work/<job>/waiver     submitter  {"workers":["<64 hex>"]}: workers whose cells count without shares
//	work/<job>/outcome/<n> any node  {"done":"95","results":"1","failed":"2"}, and the results in the pages n = 1, 2, ..: how the job
//	                                 ended, if it has no end record or its submitter has gone
//	work/<job>/journal/<n> worker    {"runs":[{"cell":"7","output":"aGkK"}]}: the outputs and failures of its runs in an exec job
//	work/<job>/input/<n>  submitter  {"input":"YQpiCg=="}: the items of an exec job with a list
//
// If the definition has "shares":true, segments also list the shares of their cells: nonces that meet [Job.ShareTarget]. A cell then
// counts only with two shares or a second worker, and a worker with too few shares in total is disregarded.
//
// The range is half-open and cut into ceil(length / cell) cells, numbered from 0, whose lengths differ by at most 1:
//
//	range  start                                    end
//	       |--- 0 ---|--- 1 ---|--- 2 ---|--- 3 ---|
//	cell i = [start + i*length/cells, start + (i+1)*length/cells)
//
// A set of cells is written as ascending runs: "0:12,13" means 0 to 11, and 13. Each set has exactly one encoding.
package nonce
