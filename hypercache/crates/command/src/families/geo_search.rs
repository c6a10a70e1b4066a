//! Commands that search for locations within a shape.

use hypercache_data::value::element::write_element;
use hypercache_data::value::geo::Place;
use hypercache_data::value::geo::polygon::Polygon;
use hypercache_data::value::geo::shape::{Extent, Shape};
use hypercache_data::value::zset::{Pair, ZSet};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::args::float;
use crate::context::memory::{Memory, element_bytes};
use crate::families::geo;
use crate::families::geo::place_of;
use crate::families::zset_range::store;
use crate::spec::{Access, Flags, Group, Keys, Spec, bind};
use crate::{Context, Outcome, ReplyError, error, propagate};

const TIME: &str = "O(N+log(M)) where N is the number of members in the area around the shape and M is the number of \
     members in the sorted set";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("GEORADIUS", -6, Group::Geo, bind!(search, Form::Around { stores: true }))
        .keys(Keys::OneAndStored { from: 6 })
        .with(Flags::DENYOOM).access(Access::COPY).propagate(propagate::values).doc(
            "3.2.0",
            "Queries a geospatial index for members within a distance from a coordinate, optionally stores the result.",
            "key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
             [ASC | DESC] [STORE key | STOREDIST key]",
            TIME,
        ),
    Spec::write("GEORADIUSBYMEMBER", -5, Group::Geo, bind!(search, Form::AroundMember { stores: true }))
        .keys(Keys::OneAndStored { from: 5 })
        .with(Flags::DENYOOM).access(Access::COPY).propagate(propagate::values).doc(
            "3.2.0",
            "Queries a geospatial index for members within a distance from a member, optionally stores the result.",
            "key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] \
             [STORE key | STOREDIST key]",
            TIME,
        ),
    Spec::read("GEORADIUSBYMEMBER_RO", -5, Group::Geo, bind!(search, Form::AroundMember { stores: false }))
        .on_replicas().doc(
        "3.2.10",
        "Returns members from a geospatial index that are within a distance from a member.",
        "key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]",
        TIME,
    ),
    Spec::read("GEORADIUS_RO", -6, Group::Geo, bind!(search, Form::Around { stores: false }))
        .on_replicas().doc(
        "3.2.10",
        "Returns members from a geospatial index that are within a distance from a coordinate.",
        "key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
         [ASC | DESC]",
        TIME,
    ),
    Spec::read("GEOSEARCH", -7, Group::Geo, bind!(search, Form::Search)).on_replicas().doc(
        "6.2.0",
        "Queries a geospatial index for members inside a box, a circle or a polygon.",
        "key <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius <M | KM | FT | MI> | BYBOX width \
         height <M | KM | FT | MI>> | BYPOLYGON num-vertices longitude latitude longitude latitude \
             longitude latitude [longitude latitude ...]> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
        TIME,
    ),
    Spec::write("GEOSEARCHSTORE", -8, Group::Geo, bind!(search, Form::SearchAndStore))
        .keys(Keys::TWO)
        .with(Flags::DENYOOM.and(Flags::LEGACY_APPLY)).access(Access::STORE).propagate(propagate::values).doc(
            "6.2.0",
            "Queries a geospatial index for members inside a box, a circle or a polygon, stores the result.",
            "destination source <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius <M | KM | FT | MI> \
             | BYBOX width height <M | KM | FT | MI>> | BYPOLYGON num-vertices longitude latitude longitude latitude \
             longitude latitude [longitude latitude ...]> [ASC | DESC] [COUNT count [ANY]] [STOREDIST]",
            TIME,
        ),
];

const NO_RADIUS: ReplyError = ReplyError::err("need numeric radius");
const NEGATIVE_RADIUS: ReplyError = ReplyError::err("radius cannot be negative");
const NO_WIDTH: ReplyError = ReplyError::err("need numeric width");
const NO_HEIGHT: ReplyError = ReplyError::err("need numeric height");
const NEGATIVE_BOX: ReplyError = ReplyError::err("height or width cannot be negative");
const NO_MEMBER: ReplyError = ReplyError::err("could not decode requested zset member");
const BAD_VERTEX_COUNT: ReplyError = ReplyError::err("invalid number of vertices");
const TOO_FEW_VERTICES: ReplyError = ReplyError::err("GEOSEARCH BYPOLYGON must have at least 3 vertices");
const NO_COUNT: ReplyError = ReplyError::err("COUNT must be > 0");
const ANY_WITHOUT_COUNT: ReplyError = ReplyError::err("the ANY argument requires COUNT argument");

/// The command variant, which decides the positional arguments and the allowed options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// `GEORADIUS`. `stores` is false for the `_RO` variant.
    Around { stores: bool },
    /// `GEORADIUSBYMEMBER`. `stores` is false for the `_RO` variant.
    AroundMember { stores: bool },
    /// `GEOSEARCH`.
    Search,
    /// `GEOSEARCHSTORE`.
    SearchAndStore,
}

impl Form {
    fn source_at(self) -> usize {
        if self == Self::SearchAndStore { 2 } else { 1 }
    }

    /// Whether options define the shape.
    fn searches(self) -> bool {
        matches!(self, Self::Search | Self::SearchAndStore)
    }

    fn may_store(self) -> bool {
        matches!(self, Self::Around { stores: true } | Self::AroundMember { stores: true })
    }
}

/// Which results come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Nearest,
    Farthest,
}

/// The center of a shape.
#[derive(Debug, Clone, Copy)]
enum Middle {
    Place(Place),
    /// A member's location, or `None` if the key does not exist.
    Member(Option<Place>),
}

/// A parsed search and its reply options.
#[derive(Debug, Default)]
struct Query<'a> {
    middle: Option<Middle>,
    extent: Option<Extent>,
    /// Excludes `middle` and `extent`.
    polygon: Option<Polygon>,
    /// The length of the distance unit in meters.
    unit: f64,
    order: Option<Order>,
    /// The maximum number of results.
    count: Option<usize>,
    /// `ANY`: stop at the first `count` matches.
    any: bool,
    with_distance: bool,
    with_hash: bool,
    with_place: bool,
    destination: Option<&'a [u8]>,
    stores_distances: bool,
}

/// A member within the shape.
#[derive(Debug, Clone, Copy)]
struct Found<'z> {
    pair: Pair<'z>,
    place: Place,
    /// The distance from the center in meters.
    distance: f64,
}

impl<'a> Query<'a> {
    fn parse(args: Args<'a>, form: Form, zset: Option<&ZSet>) -> Result<Self, ReplyError> {
        let mut query = Self::default();
        let mut cursor = Cursor::at(args, form.source_at() + 1);
        match form {
            Form::Around { .. } => {
                query.middle = Some(Middle::Place(geo::place(cursor.required()?, cursor.required()?)?));
                query.radius(&mut cursor)?;
            }
            Form::AroundMember { .. } => {
                query.member(cursor.required()?, zset)?;
                if zset.is_some() {
                    query.radius(&mut cursor)?;
                } else {
                    // Redis does not validate the radius and unit if the key does not exist.
                    cursor.by_ref().take(2).for_each(drop);
                }
            }
            Form::Search => {}
            Form::SearchAndStore => query.destination = args.get(1),
        }
        while cursor.remaining() > 0 {
            let known = query.common_option(&mut cursor, form)?
                || (form.searches() && query.shape_option(&mut cursor, zset)?);
            if !known {
                return Err(error::SYNTAX);
            }
        }
        query.check(form, &args[0])?;
        Ok(query)
    }

    /// Reads an option other than those about the shape. Returns whether there was one.
    fn common_option(&mut self, cursor: &mut Cursor<'a>, form: Form) -> Result<bool, ReplyError> {
        if cursor.word("WITHDIST") {
            self.with_distance = true;
        } else if cursor.word("WITHHASH") {
            self.with_hash = true;
        } else if cursor.word("WITHCOORD") {
            self.with_place = true;
        } else if cursor.word("ANY") {
            self.any = true;
        } else if cursor.word("ASC") {
            self.order = Some(Order::Nearest);
        } else if cursor.word("DESC") {
            self.order = Some(Order::Farthest);
        } else if cursor.remaining() > 1 && cursor.word("COUNT") {
            let count = usize::try_from(cursor.integer()?).ok().filter(|count| *count > 0);
            self.count = Some(count.ok_or(NO_COUNT)?);
        } else if form.may_store() && cursor.remaining() > 1 && cursor.word("STORE") {
            (self.destination, self.stores_distances) = (cursor.next(), false);
        } else if form.may_store() && cursor.remaining() > 1 && cursor.word("STOREDIST") {
            (self.destination, self.stores_distances) = (cursor.next(), true);
        } else if form == Form::SearchAndStore && cursor.word("STOREDIST") {
            self.stores_distances = true;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Reads an option about the shape. Returns whether there was one.
    fn shape_option(&mut self, cursor: &mut Cursor<'a>, zset: Option<&ZSet>) -> Result<bool, ReplyError> {
        let by_place = matches!(self.middle, Some(Middle::Place(_)));
        let by_member = matches!(self.middle, Some(Middle::Member(_)));
        let by_radius = matches!(self.extent, Some(Extent::Radius(_)));
        let by_box = matches!(self.extent, Some(Extent::Box { .. }));
        if self.middle.is_none()
            && self.extent.is_none()
            && cursor.remaining() > 2
            && cursor.word("BYPOLYGON")
        {
            (self.polygon, self.unit) = (Some(polygon(cursor)?), 1.0);
        } else if self.polygon.is_some() {
            return Ok(false);
        } else if !by_place && cursor.remaining() > 1 && cursor.word("FROMMEMBER") {
            self.member(cursor.required()?, zset)?;
        } else if !by_member && cursor.remaining() > 2 && cursor.word("FROMLONLAT") {
            self.middle = Some(Middle::Place(geo::place(cursor.required()?, cursor.required()?)?));
        } else if !by_box && cursor.remaining() > 2 && cursor.word("BYRADIUS") {
            self.radius(cursor)?;
        } else if !by_radius && cursor.remaining() > 3 && cursor.word("BYBOX") {
            let width = float(cursor.required()?).map_err(|_| NO_WIDTH)?;
            let height = float(cursor.required()?).map_err(|_| NO_HEIGHT)?;
            if width < 0.0 || height < 0.0 {
                return Err(NEGATIVE_BOX);
            }
            self.unit = geo::unit(cursor.required()?)?;
            self.extent = Some(Extent::Box { width: width * self.unit, height: height * self.unit });
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn member(&mut self, member: &[u8], zset: Option<&ZSet>) -> Result<(), ReplyError> {
        let place = zset.map(|zset| place_of(zset, member).ok_or(NO_MEMBER)).transpose()?;
        self.middle = Some(Middle::Member(place));
        Ok(())
    }

    fn radius(&mut self, cursor: &mut Cursor<'_>) -> Result<(), ReplyError> {
        let radius = float(cursor.required()?).map_err(|_| NO_RADIUS)?;
        if radius < 0.0 {
            return Err(NEGATIVE_RADIUS);
        }
        self.unit = geo::unit(cursor.required()?)?;
        self.extent = Some(Extent::Radius(radius * self.unit));
        Ok(())
    }

    /// Rejects incompatible options and incomplete shapes.
    fn check(&self, form: Form, command: &[u8]) -> Result<(), ReplyError> {
        let command = String::from_utf8_lossy(command);
        if self.destination.is_some() && (self.with_distance || self.with_hash || self.with_place) {
            let what = if form.searches() { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            let text = format!("{what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options");
            return Err(ReplyError::text(text));
        }
        if form.searches() && self.polygon.is_none() && self.middle.is_none() {
            let text = format!("exactly one of FROMMEMBER or FROMLONLAT can be specified for {command}");
            return Err(ReplyError::text(text));
        }
        if form.searches() && self.polygon.is_none() && self.extent.is_none() {
            let text = format!("exactly one of BYRADIUS and BYBOX can be specified for {command}");
            return Err(ReplyError::text(text));
        }
        if self.any && self.count.is_none() { Err(ANY_WITHOUT_COUNT) } else { Ok(()) }
    }

    fn shape(&self) -> Option<Shape> {
        let middle = match self.middle? {
            Middle::Place(place) => place,
            Middle::Member(place) => place?,
        };
        Some(Shape { middle, extent: self.extent? })
    }

    /// The members within the shape, in reply order.
    fn find<'z>(&self, zset: &'z ZSet, memory: Memory<'_>) -> Result<Vec<Found<'z>>, ReplyError> {
        match (&self.polygon, self.shape()) {
            (Some(polygon), _) => {
                self.find_in(zset, memory, polygon.scores(), |place| polygon.distance(place))
            }
            (None, Some(shape)) => self.find_in(zset, memory, shape.scores(), |place| shape.distance(place)),
            (None, None) => Ok(Vec::new()),
        }
    }

    /// Searches these score ranges. `distance` returns `None` for a location outside the area.
    fn find_in<'z>(
        &self,
        zset: &'z ZSet,
        memory: Memory<'_>,
        scores: Vec<(f64, f64)>,
        distance: impl Fn(Place) -> Option<f64>,
    ) -> Result<Vec<Found<'z>>, ReplyError> {
        let inside = |score| {
            let place = Place::of_score(score);
            Some((place, distance(place)?))
        };
        let within = scores.into_iter().flat_map(|(first, end)| zset.sift(first..end, inside));
        let within = within.map(|(pair, (place, distance))| Found { pair, place, distance });
        let wanted = self.count.unwrap_or(usize::MAX);
        let mut found = Vec::new();
        for one in within.take(if self.any { wanted } else { usize::MAX }) {
            if found.len() == found.capacity() {
                // The doubled list, and the buffer for sorting it.
                drop(memory.scratch(3 * size_of_val(found.as_slice()))?);
            }
            found.push(one);
        }
        // `COUNT` without `ANY` or an order selects the nearest results.
        let nearest = (self.count.is_some() && !self.any).then_some(Order::Nearest);
        match self.order.or(nearest) {
            // Existing WAL records rely on this order among equal distances.
            Some(order) if self.polygon.is_some() && self.destination.is_some() => {
                found.sort_by(|one, other| {
                    one.distance.total_cmp(&other.distance).then(one.pair.score.total_cmp(&other.pair.score))
                });
                if order == Order::Farthest {
                    found.reverse();
                }
            }
            Some(Order::Nearest) => found.sort_by(|one, other| one.distance.total_cmp(&other.distance)),
            Some(Order::Farthest) => found.sort_by(|one, other| other.distance.total_cmp(&one.distance)),
            None => {}
        }
        found.truncate(wanted);
        Ok(found)
    }

    fn write(&self, found: &[Found<'_>], reply: &mut ReplyWriter) {
        let parts = [self.with_distance, self.with_hash, self.with_place].into_iter().filter(|with| *with);
        let parts = parts.count();
        reply.array(found.len());
        for Found { pair, place, distance } in found {
            if parts > 0 {
                reply.array(parts + 1);
            }
            write_element(reply, pair.member);
            if self.with_distance {
                geo::write_distance(reply, *distance, self.unit);
            }
            if self.with_hash {
                reply.integer(pair.score as i64);
            }
            if self.with_place {
                geo::write_place(reply, *place);
            }
        }
    }
}

/// Reads the number of vertices and their coordinates.
fn polygon(cursor: &mut Cursor<'_>) -> Result<Polygon, ReplyError> {
    let count = cursor.integer().ok().and_then(|count| i32::try_from(count).ok()).ok_or(BAD_VERTEX_COUNT)?;
    if !usize::try_from(count).is_ok_and(|count| (3..=cursor.remaining() / 2).contains(&count)) {
        return Err(TOO_FEW_VERTICES);
    }
    let vertices = (0..count).map(|_| geo::place(cursor.required()?, cursor.required()?));
    Ok(Polygon::new(vertices.collect::<Result<_, _>>()?))
}

fn search(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, form: Form) -> Outcome {
    let (limits, memory, mut stored) = (cx.limits(), cx.memory(), ZSet::new());
    let zset: Option<&ZSet> = cx.read_collection(&args[form.source_at()])?;
    let query = Query::parse(args, form, zset)?;
    let found = zset.map(|zset| query.find(zset, memory)).transpose()?.unwrap_or_default();
    let Some(destination) = query.destination else {
        return memory.reply(reply, |reply| query.write(&found, reply));
    };
    let reserved = memory.scratch(found.iter().map(|one| element_bytes(one.pair.member.text_len())).sum())?;
    for Found { pair, distance, .. } in found {
        let score = if query.stores_distances { distance / query.unit } else { pair.score };
        stored.set(&pair.member.bytes(), score, &limits);
    }
    let event = if form.searches() { "geosearchstore" } else { "georadiusstore" };
    drop(reserved);
    store(cx, destination, stored, reply, event)
}

#[cfg(test)]
mod tests;
