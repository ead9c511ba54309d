package mutants

// firmwareMutants are the mistakes that lose an earlier UEFI and TPM state.
func firmwareMutants() []mutant {
	return []mutant{
		{
			name: "a start by hand does not pin the firmware state", promise: "P7", file: "internal/ledger/firmware_history.go",
			old: `case h.Pin != "":`, new: "case false:", tests: "internal/ledger", only: "^TestReplacedFirmware",
		},
		{
			name: "a host's old files replace a restored firmware state", promise: "P7", file: "internal/ledger/firmware.go",
			old: "case vm.RestoresFirmware():", new: "case false:", tests: "internal/ledger", only: "^TestRestoreFirmware",
		},
		{
			name: "the last host ignores a restored firmware state", promise: "P7", file: "internal/agent/host/vms/vmstart/firmware.go",
			old: "s.details.RanHereLast && !s.details.Restored", new: "s.details.RanHereLast", tests: "internal/agent/host/vms/vmstart", only: "^TestRestoredFirmware",
		},
	}
}
