<domain><name>vm</name><devices><tpm><backend type='emulator'/></tpm></devices></domain>
