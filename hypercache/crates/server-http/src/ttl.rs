//! Parses the TTL of an HTTP request.

use std::time::Duration;

use hypercache_config::units::HumanDuration;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::problem::Problem;

/// 100 years.
const TTL_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// The ways to specify a TTL. At most one may be set.
#[derive(Debug, Default, Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Ttl {
    pub ttl_hours: Option<f64>,
    pub ttl_seconds: Option<f64>,
    /// A duration such as `90s` or `1h`.
    pub ttl: Option<String>,
}

impl Ttl {
    /// The TTL in milliseconds, if one is set.
    pub fn millis(&self) -> Result<Option<u64>, Problem> {
        let (name, duration) = match (self.ttl_hours, self.ttl_seconds, &self.ttl) {
            (None, None, None) => return Ok(None),
            (Some(hours), None, None) => ("ttl_hours", Duration::try_from_secs_f64(hours * 3600.0).ok()),
            (None, Some(seconds), None) => ("ttl_seconds", Duration::try_from_secs_f64(seconds).ok()),
            (None, None, Some(text)) => {
                ("ttl", HumanDuration::with_calendar_units(text).ok().map(|ttl| ttl.0))
            }
            _ => {
                return Err(Problem::bad_request(
                    "several TTLs are set; specify only one of ttl, ttl_seconds and ttl_hours",
                ));
            }
        };
        let millis =
            duration.filter(|ttl| *ttl <= TTL_MAX).map(|ttl| ttl.as_millis()).filter(|millis| *millis > 0);
        let millis = millis.and_then(|millis| u64::try_from(millis).ok());
        millis.map(Some).ok_or_else(|| {
            Problem::bad_request(format!("{name} must be a duration between 1 millisecond and 100 years"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_exactly_one_ttl_within_bounds() {
        let hours = |ttl_hours| Ttl { ttl_hours: Some(ttl_hours), ..Ttl::default() };
        let text = |ttl: &str| Ttl { ttl: Some(ttl.to_owned()), ..Ttl::default() };
        assert_eq!(Ttl::default().millis(), Ok(None));
        assert_eq!(hours(0.5).millis(), Ok(Some(1_800_000)));
        assert_eq!(text("90s").millis(), Ok(Some(90_000)));
        for bad in [hours(0.0), hours(-1.0), hours(f64::NAN), hours(1e9), text("soon"), text("0s"), text("")]
        {
            assert!(bad.millis().is_err(), "{bad:?}");
        }
        for released in ["1w", "2M", "1year", "1h 30min", "1.5h", "2 days", "5000µs"] {
            let millis = humantime::parse_duration(released).unwrap().as_millis();
            assert_eq!(text(released).millis(), Ok(Some(millis as u64)), "{released}");
        }
        assert!(text("18446744073709551615s 1000ms").millis().is_err());
        let both = Ttl { ttl_seconds: Some(1.0), ..hours(1.0) };
        assert!(both.millis().is_err());
    }
}
