package sandboxes

// MemoryStep lets the external tests choose a budget of a few steps.
const MemoryStep = memoryStep
