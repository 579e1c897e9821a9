//! Random numbers from the kernel, which are suitable for secrets.

use std::io;
use std::time::Duration;

use super::os::explain_old_kernel;

pub fn number() -> io::Result<u64> {
    getrandom::u64().map_err(|error| explain_old_kernel(error.into()))
}

/// A uniformly distributed duration between zero and `longest`.
pub fn duration_up_to(longest: Duration) -> io::Result<Duration> {
    let fraction = number()? as f64 / u64::MAX as f64;
    Ok(longest.mul_f64(fraction))
}
