package task

// BatchIDLength is the length of a batch's ID. The ID of an item adds a hyphen and six digits, and is then
// as long as that of any other task.
const BatchIDLength = 26 - len("-000000")

// IsItem reports whether the ID is that of a batch's item.
func (id ID) IsItem() bool { return len(id) > BatchIDLength+1 && id[BatchIDLength] == '-' }
