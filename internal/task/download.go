package task

// Download is how much of an attempt's image its node has received, in compressed bytes. Total is 0 while it is unknown.
type Download struct{ Done, Total int64 }
