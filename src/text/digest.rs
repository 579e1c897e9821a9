//! Short hashes, which stand for values that are too long or too secret to be stored or passed on.

use sha1_smol::Sha1;

/// Hosts compare these digests, so the result has to be the same in every version.
pub fn digest(bytes: &[u8]) -> String {
    const LENGTH: usize = 12;

    let mut hex = Sha1::from(bytes).digest().to_string();
    hex.truncate(LENGTH);
    hex
}
