//! Seeded random stream commands whose results do not depend on the clock.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// All IDs have this time. It is in the future, so `*` only increments the sequence number.
const MS: u64 = 9_000_000_000_000;

/// `a|b` is a choice, `_` nothing and `,` a space. `K` is the key, `G` a group, `I` an ID, `N` a small number, `T` a
/// unique time long ago and `R` a deletion policy.
const SHAPES: &[&str] = &[
    "XADD K * f N",
    "XADD K NOMKSTREAM * f N g N",
    "XADD K IDMP p|q N * f v",
    "XADD K IDMPAUTO p|q * f,N,g,1|g,1,f,N",
    "XADD K R _|IDMP,p,N MAXLEN =|~ 6|12 * f v",
    "XTRIM K MAXLEN,N|MAXLEN,~,N|MAXLEN,~,N,LIMIT,N|MINID,I|MINID,~,I R",
    "XDEL,K,I|XDELEX,K,IDS,1,I",
    "XDELEX K R IDS 2 I I",
    "XACKDEL K G R IDS 3 I I I",
    "XACK K G I I I I",
    "XNACK K G SILENT|FAIL|FATAL IDS 3 I I I _|FORCE _|_|RETRYCOUNT,N",
    "XREADGROUP GROUP G a|b COUNT N _|NOACK STREAMS K >|>|I",
    "XREADGROUP GROUP G a|b COUNT 1|2|5 CLAIM 3600000 _|NOACK STREAMS K >|>|>|0",
    "XCLAIM K G a|b 0|3600000|9000000000000 I TIME T _|FORCE _|JUSTID _|_|_|LASTID,I",
    "XAUTOCLAIM K G a|b 0|3600000|9000000000000 I COUNT 2 _|JUSTID",
    "XGROUP CREATE|SETID K G 0|$|I _|ENTRIESREAD,N",
    "XGROUP,DELCONSUMER,K,G,a|XGROUP,DESTROY,K,h|XCFGSET,K,IDMP-MAXSIZE,N|XIDMPRECORD,K,p,N,I",
    "XSETID,K,I,ENTRIESADDED,N|XREAD,COUNT,N,STREAMS,K,+|XINFO,GROUPS,K|XINFO,CONSUMERS,K,G",
    "XPENDING K G _|-,+,9|IDLE,3600000,-,+,9|-,+,9,a",
];

/// The commands that create and then change one stream.
pub fn commands(key: &str, seed: u64) -> Vec<String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut lines: Vec<_> = (1..9).map(|seq| format!("XADD {key} {MS}-{seq} f v")).collect();
    lines.push(format!("XGROUP CREATE {key} g 0"));
    for step in 0..80 {
        let mut words = Vec::new();
        for choices in pick(&mut random, SHAPES).split(' ') {
            for word in pick(&mut random, &choices.split('|').collect::<Vec<_>>()).split(',') {
                words.push(match word {
                    "K" => key.to_owned(),
                    "G" => pick(&mut random, &["g", "g", "h"]).to_owned(),
                    "I" => format!("{MS}-{}", step / 4 + random.random_range(0..10)),
                    "N" => random.random_range(0..9).to_string(),
                    "T" => (random.random_range(1..9) * 1000 + step).to_string(),
                    "R" => pick(&mut random, &["_", "KEEPREF", "DELREF", "ACKED", "ACKED"]).to_owned(),
                    word => word.to_owned(),
                });
            }
        }
        words.retain(|word| word != "_");
        lines.push(words.join(" "));
    }
    lines
}

fn pick<'a>(random: &mut StdRng, choices: &[&'a str]) -> &'a str {
    choices[random.random_range(0..choices.len())]
}
