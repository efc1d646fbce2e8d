package wire

// MethodNodeReport asks the called node to describe itself. The request is empty, and the reply is admin.NodeReport as JSON.
const MethodNodeReport Method = 53
