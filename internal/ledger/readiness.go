package ledger

// PulledPlugLevel is the level from which every agent knows the setting fencing.pulled_plug. Below it an upgrade is
// under way, and an operator cannot accept a pulled plug yet.
const PulledPlugLevel = 8
