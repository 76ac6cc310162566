/** Names the header with which a caller proves that it is an operator. The name is part of the wire protocol. */
export const OPERATOR_TOKEN_HEADER = 'shoal-operator-token'
