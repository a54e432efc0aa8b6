package tarfile

// Block is the unit in which a tar is padded, in bytes.
const Block = 512

// Padded rounds a size up to whole blocks.
func Padded(size int64) int64 { return (size + Block - 1) / Block * Block }

// Trailer returns the bytes that every stored layer has after its tar, which has the given size. They are the
// end-of-archive marker, which some tools omit, and a block with a random text, which changes no file.
//
// Docker Engine shares layers by their digests, and does not download one that it knows. Without the trailer, anybody who
// has learnt the digest of another owner's layer could name it in an image of their own registry, and have an engine run it.
func Trailer(size int64, random string) []byte {
	b := make([]byte, Padded(size)-size+3*Block)
	copy(b[len(b)-Block:], random)
	return b
}
