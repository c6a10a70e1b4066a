//! Valkey's `GEOSEARCHSTORE ... BYPOLYGON`.

use crate::command::Context;
use crate::command::Outcome;
use crate::command::ReplyError;
use crate::command::args::Cursor;
use crate::command::args::float;
use crate::command::context::memory::ELEMENT_BYTES;
use crate::command::error;
use crate::command::translate::computed;
use crate::command::translate::counted;
use crate::resp::Args;
use crate::resp::ReplyWriter;
use crate::value::geo::Place;
use crate::value::zset::Pair;
use crate::value::zset::ZSet;

const ANY: ReplyError =
    ReplyError::err("the members that BYPOLYGON selects with COUNT ANY cannot be reproduced");

#[derive(Default)]
struct Search {
    vertices: Vec<Place>,
    count: Option<usize>,
    is_descending: bool,
    takes_any: bool,
    stores_distance: bool,
}

impl Search {
    fn parse(args: Args<'_>) -> Result<Self, ReplyError> {
        let (mut cursor, mut search) = (Cursor::at(args, 3), Self::default());
        while cursor.remaining() > 0 {
            if cursor.word("BYPOLYGON") {
                let numbers = counted(args, &mut cursor, 2)?;
                for at in (0..numbers.len()).step_by(2) {
                    let (longitude, latitude) = (float(&numbers[at])?, float(&numbers[at + 1])?);
                    search.vertices.push(Place::new(longitude, latitude).ok_or(error::SYNTAX)?);
                }
            } else if cursor.word("COUNT") {
                search.count = Some(usize::try_from(cursor.integer()?).map_err(|_| error::SYNTAX)?);
            } else if cursor.word("ANY") {
                search.takes_any = true;
            } else if cursor.word("STOREDIST") {
                search.stores_distance = true;
            } else if let Some(order) = ["ASC", "DESC"].into_iter().find(|word| cursor.word(word)) {
                search.is_descending = order == "DESC";
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(search)
    }

    /// Whether a ray from `place` to the east crosses an odd number of edges.
    fn contains(&self, place: Place) -> bool {
        let edges = self.vertices.iter().zip(self.vertices.iter().cycle().skip(1));
        let crossed = edges.filter(|(from, to)| {
            let share = (place.latitude - to.latitude) / (from.latitude - to.latitude);
            (from.latitude > place.latitude) != (to.latitude > place.latitude)
                && place.longitude < to.longitude + share * (from.longitude - to.longitude)
        });
        crossed.count() % 2 == 1
    }

    /// The mean of the vertices on the sphere, from which distances count.
    fn center(&self) -> Place {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0_f64);
        for vertex in &self.vertices {
            let (longitude, latitude) = (vertex.longitude.to_radians(), vertex.latitude.to_radians());
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        Place { longitude: f64::atan2(y, x).to_degrees(), latitude: z.atan2(f64::hypot(x, y)).to_degrees() }
    }
}

pub(super) fn is_polygon(args: Args<'_>) -> bool {
    Search::parse(args).is_ok_and(|search| !search.vertices.is_empty())
}

pub(super) fn store(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let (search, limits, memory) = (Search::parse(args)?, cx.limits(), cx.memory());
    let (center, empty) = (search.center(), ZSet::new());
    let source = cx.peek_collection::<ZSet>(&args[2])?.unwrap_or(&empty);
    let _reserved = memory.scratch(source.heap_bytes() + ELEMENT_BYTES * source.len())?;
    let places = source.iter().map(|pair| (pair, Place::of_score(pair.score)));
    let inside = places.filter(|(_, place)| search.contains(*place));
    let mut found: Vec<_> = inside.map(|(pair, place)| (pair, center.distance(place))).collect();
    if let Some(count) = search.count.filter(|count| *count < found.len()) {
        if search.takes_any {
            return Err(ANY);
        }
        found.sort_by(|(_, left), (_, right)| left.total_cmp(right));
        if search.is_descending {
            found.reverse();
        }
        found.truncate(count);
    }
    let pairs = found.into_iter().map(|(pair, distance)| Pair {
        score: if search.stores_distance { distance } else { pair.score },
        ..pair
    });
    let zset = ZSet::of(pairs.collect(), &limits);
    computed::store(cx, &args[1], zset);
    Ok(())
}
