# A guest for the tests of the storage lease: one boot sector that writes to its disk about
# once a second, and sends about four frames a second. All numbers have 32 bits, little-endian.
#
#   sector n   the record of boot n: the boot's number and the number of its latest write
#   frame      EtherType 0x88b5, then: boot, completed writes, failed writes, frames sent,
#              and 1 in the last frame before a shutdown by the power button
#
# It reads only to find its sector, so the request that an outage blocks is a write. No later
# boot overwrites that sector, so a late write shows. It drives the IDE disk without the BIOS,
# and so keeps sending frames while a write waits. The NIC is an RTL8139 in PCI slot 3.

    .code16
    .set PCI_ADDRESS, 0xcf8
    .set PCI_DATA, 0xcfc
    .set NIC_COMMAND_REGISTER, 0x80001804
    .set NIC_BAR0, 0x80001810
    .set IO_AND_BUS_MASTER, 5

    .set NIC_TX_STATUS, 0x10       # four of each, used in turn
    .set NIC_TX_ADDRESS, 0x20
    .set NIC_COMMAND, 0x37
    .set NIC_TX_ENABLE, 4

    .set IDE_DATA, 0x1f0
    .set IDE_COUNT, 0x1f2          # followed by the address, the drive and the command
    .set IDE_STATUS, 0x1f7
    .set IDE_CONTROL, 0x3f6
    .set IDE_NO_INTERRUPT, 2
    .set IDE_BUSY, 0x80
    .set IDE_ERROR, 1

    .set PM1_STATUS, 0x600         # the ports of ACPI on machine "pc"
    .set PM1_ENABLE, 0x602
    .set PM1_CONTROL, 0x604
    .set POWER_BUTTON, 0x100
    .set SOFT_OFF, 0x2000

    .set record, 0x8000

    .globl _start
_start:
    cli
    xorw %ax, %ax
    movw %ax, %ds
    movw %ax, %es
    movw %ax, %ss
    movw $0x7c00, %sp
    sti
    cld

find_free_sector:
    incb sector
read_sector:
    movw $1, blocks
    movw $0x4200, %ax
    movb $0x80, %dl
    movw $packet, %si
    int $0x13
    jc read_sector
    cmpl $0, record
    jne find_free_sector
    movb sector, %al
    movb %al, record
    movb %al, boot
    movb %al, write_sector

    movw $PM1_ENABLE, %dx
    movw $POWER_BUTTON, %ax
    outw %ax, %dx

    movw $IDE_CONTROL, %dx
    movb $IDE_NO_INTERRUPT, %al
    outb %al, %dx

    movl $NIC_COMMAND_REGISTER, %eax
    call select_pci_register
    movw $IO_AND_BUS_MASTER, %ax
    outw %ax, %dx
    movl $NIC_BAR0, %eax
    call select_pci_register
    inw %dx, %ax
    andb $0xfc, %al
    movw %ax, %bp                  # the NIC's first port, from here on
    movw %bp, %dx
    inl %dx, %eax
    movl %eax, source
    addw $4, %dx
    inw %dx, %ax
    movw %ax, source+4
    leaw NIC_COMMAND(%bp), %dx
    movb $NIC_TX_ENABLE, %al
    outb %al, %dx

    # The timer ends each hlt after 55 ms.
tick:
    call poll_disk
    testb $3, ticks
    jnz 1f
    call send_frame
1:  incb ticks
    hlt
    movw $PM1_STATUS, %dx
    inw %dx, %ax
    testw $POWER_BUTTON, %ax
    jz tick

    incl stopping
    call send_frame
    movw $PM1_CONTROL, %dx
    movw $SOFT_OFF, %ax
    outw %ax, %dx
1:  hlt
    jmp 1b

select_pci_register:
    movw $PCI_ADDRESS, %dx
    outl %eax, %dx
    movw $PCI_DATA, %dx
    ret

poll_disk:
    movw $IDE_STATUS, %dx
    inb %dx, %al
    testb $IDE_BUSY, %al
    jnz 3f
    btrw $0, pending
    jnc 2f
    testb $IDE_ERROR, %al
    jz 1f
    incl failed
    ret
1:  incl completed
    ret
2:  testb $15, ticks
    jz start_write
3:  ret

start_write:
    incl record+4
    movw $write_command, %si
    movw $IDE_COUNT, %dx
1:  outsb
    incw %dx
    cmpw $IDE_STATUS, %dx
    jbe 1b
    movw $IDE_DATA, %dx
    movw $record, %si
    movw $256, %cx
    rep outsw
    incw pending
    ret

send_frame:
    movw sent, %di
    andw $3, %di
    shlw $2, %di
    incl sent
    leaw NIC_TX_ADDRESS(%bp,%di), %dx
    movl $frame, %eax
    outl %eax, %dx
    leaw NIC_TX_STATUS(%bp,%di), %dx
    movl $60, %eax
    outl %eax, %dx
    ret

write_command: .byte 1
write_sector:  .byte 0, 0, 0, 0xe0, 0x30
pending:       .word 0
ticks:         .byte 0

    .align 4
packet:    .byte 16, 0             # INT 13h disk address packet
blocks:    .word 1, record, 0
sector:    .long 0, 0

frame:     .fill 6, 1, 0xff
source:    .fill 6, 1, 0
           .byte 0x88, 0xb5
boot:      .long 0
completed: .long 0
failed:    .long 0
sent:      .long 0
stopping:  .long 0

    .org 510
    .word 0xaa55
