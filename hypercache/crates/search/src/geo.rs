//! The points of `GEO` fields, and the circles that select them. A point is indexed as its geohash score.

use hypercache_data::value::geo::shape::{Extent, Shape};
use hypercache_data::value::geo::{Place, unit_metres};
use hypercache_resp::number;

use crate::error::{Error, invalid};

/// Parses a longitude and a latitude, with a comma or a space between them, and any whitespace around each.
pub fn point(text: &[u8]) -> Option<Place> {
    let text = text.trim_ascii();
    let find = |separator: u8| text.iter().position(|byte| *byte == separator);
    let (longitude, latitude) = text.split_at(find(b',').or_else(|| find(b' '))?);
    Place::new(number::float(longitude.trim_ascii())?, number::float(latitude[1..].trim_ascii())?)
}

pub fn circle([longitude, latitude, radius]: [f64; 3], unit: &[u8]) -> Result<Shape, Error> {
    let metres =
        unit_metres(unit).ok_or_else(|| invalid!("Invalid GeoFilter unit: expected m, km, mi or ft"))?;
    if longitude.abs() > 180.0 || latitude.abs() > 90.0 {
        return Err(invalid!("Invalid GeoFilter lat/lon"));
    }
    if radius <= 0.0 {
        return Err(invalid!("Invalid GeoFilter radius"));
    }
    Ok(Shape { middle: Place { longitude, latitude }, extent: Extent::Radius(radius * metres) })
}

/// Half-open score ranges that cover a circle.
pub fn cover(circle: &Shape) -> Vec<(f64, f64)> {
    /// A lower bound on the length of one degree of latitude.
    const METRES_PER_DEGREE: f64 = 111_000.0;
    /// A circle that reaches this latitude is covered by all scores, because the grid does not reach the poles and a
    /// circle around a pole spans all longitudes.
    const COVERED_DEGREES: f64 = 80.0;
    match circle.extent {
        Extent::Radius(metres)
            if circle.middle.latitude.abs() + metres / METRES_PER_DEGREE < COVERED_DEGREES =>
        {
            circle.scores()
        }
        _ => vec![(0.0, f64::INFINITY)],
    }
}
