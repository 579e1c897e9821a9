//! Counts Sentinels as servers, however the URL spells them.
//!
//! A name may stand for several Sentinels, as a headless service in Kubernetes does, and several
//! names or addresses may stand for one Sentinel. We can't ask a Sentinel for its ID, because its
//! ACL rules may forbid that, so we go by addresses:
//!
//! - Hosts in the URL that share an address form one group.
//! - A group counts as many Sentinels as it has addresses in its larger address family, and so do
//!   the addresses within the group that vote for a master. A dual-stack Sentinel thus counts once.
//! - The total never falls. Name servers drop the Sentinels that they can't reach, which would let
//!   the minority side of a partition become a majority.
//!
//! Addresses overcount a host that has a second address, such as the `127.0.1.1` in Debian's
//! `/etc/hosts`. So if the Sentinels report that there are no more of them than there are groups,
//! each group counts as one.

use socket2::SockAddr;

use crate::store::redis::client::Server;
use crate::store::redis::client::resolver::count_servers;

#[derive(Default)]
pub struct Roster {
    /// The addresses of each host in the URL. A host that has never been resolved has none.
    hosts: Vec<Vec<SockAddr>>,
    /// The largest number of Sentinels that the resolved hosts have ever stood for.
    most_resolved: usize,
    /// Whether the Sentinels have confirmed that each group is a single Sentinel.
    is_one_per_group: bool,
}

/// The master according to the Sentinel at one address.
pub struct Vote {
    pub voter: SockAddr,
    pub master: Server,
    /// The addresses of `master`, if we have looked them up.
    pub addresses: Vec<SockAddr>,
}

impl Roster {
    /// Takes the latest addresses of each host in the URL.
    pub fn update(&mut self, answers: Vec<Vec<SockAddr>>) {
        self.hosts.resize(answers.len(), Vec::new());

        // If an answer has become shorter, keep asking the addresses that it has left out, because
        // those Sentinels still count and may well be alive.
        for (known, mut addresses) in self.hosts.iter_mut().zip(answers) {
            for address in known.iter() {
                let in_family = |list: &[SockAddr]| {
                    let is_relative = |other: &&SockAddr| other.family() == address.family();
                    list.iter().filter(is_relative).count()
                };
                if !addresses.contains(address) && in_family(&addresses) < in_family(known) {
                    addresses.push(address.clone());
                }
            }
            *known = addresses;
        }

        // A further address may be a new Sentinel.
        if self.resolved() > self.most_resolved {
            self.most_resolved = self.resolved();
            self.is_one_per_group = false;
        }
    }

    /// Whether a group counts as several Sentinels, which may in fact be one.
    pub fn may_overcount(&self) -> bool {
        let mut groups = self.groups().into_iter();
        groups.any(|group| self.count_among(&group, &group) > 1)
    }

    /// Takes the number of Sentinels that exist, according to the Sentinels themselves.
    pub fn set_reported_size(&mut self, size: usize) {
        self.is_one_per_group = size <= self.groups().len();
    }

    /// The addresses to ask, for each host in the URL.
    pub fn addresses(&self) -> &[Vec<SockAddr>] {
        &self.hosts
    }

    /// How many Sentinels there are. A host counts as one until it has been resolved.
    pub fn size(&self) -> usize {
        let unresolved = self.hosts.iter().filter(|host| host.is_empty()).count();
        let by_address = self.most_resolved.max(self.resolved() + unresolved);

        let addresses: Vec<&SockAddr> = self.hosts.iter().flatten().collect();
        let overcounted = self.resolved() - self.count(&addresses);
        by_address - overcounted
    }

    pub fn is_majority(&self, count: usize) -> bool {
        count > self.size() / 2
    }

    /// How many different Sentinels are certain to be among `voters`.
    pub fn count(&self, voters: &[&SockAddr]) -> usize {
        let groups = self.groups().into_iter();
        groups.map(|group| self.count_among(&group, voters)).sum()
    }

    /// Whether the silence of `address` may mean that a Sentinel is missing. It doesn't if all
    /// Sentinels of its group are `present` at their other addresses.
    pub fn is_missing(&self, address: &SockAddr, present: &[&SockAddr]) -> bool {
        self.groups().into_iter().any(|group| {
            group.contains(&address)
                && self.count_among(&group, present) < self.count_among(&group, &group)
        })
    }

    /// If a majority has voted for one server, returns the ways in which they spell it. The
    /// spelling with the fewest addresses comes first, because it is the most precise.
    pub fn winner(&self, votes: &[Vote]) -> Option<Vec<Server>> {
        let mut factions: Vec<Vec<&Vote>> = Vec::new();
        for vote in votes {
            let is_spelled_alike = |other: &&Vote| other.master.is_same_as(&vote.master);
            factions.push(votes.iter().filter(is_spelled_alike).collect());

            for address in &vote.addresses {
                let has_address = |other: &&Vote| other.addresses.contains(address);
                factions.push(votes.iter().filter(has_address).collect());
            }
        }

        let mut majority = factions.into_iter().find(|faction| {
            let voters: Vec<&SockAddr> = faction.iter().map(|vote| &vote.voter).collect();
            self.is_majority(self.count(&voters))
        })?;
        majority.sort_by_key(|vote| vote.addresses.len());
        Some(majority.iter().map(|vote| vote.master.clone()).collect())
    }

    fn count_among(&self, group: &[&SockAddr], voters: &[&SockAddr]) -> usize {
        let addresses = group.iter().copied();
        let count = count_servers(addresses.filter(|address| voters.contains(address)));
        if self.is_one_per_group {
            count.min(1)
        } else {
            count
        }
    }

    fn resolved(&self) -> usize {
        self.groups().into_iter().map(count_servers).sum()
    }

    /// Merges the hosts that share an address. No address appears twice in the result.
    fn groups(&self) -> Vec<Vec<&SockAddr>> {
        let mut groups: Vec<Vec<&SockAddr>> = Vec::new();
        for host in &self.hosts {
            let (overlapping, separate): (Vec<_>, Vec<_>) = groups
                .into_iter()
                .partition(|group| group.iter().any(|address| host.contains(address)));

            let mut merged: Vec<&SockAddr> = overlapping.into_iter().flatten().collect();
            merged.retain(|address| !host.contains(address));
            merged.extend(host);

            groups = separate;
            groups.push(merged);
        }
        groups
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::store::redis::client::{Address, Login, Topology};

    /// `1` is an IPv4 address, and `::1` is an IPv6 address.
    fn addresses(text: &str) -> Vec<SockAddr> {
        let parse = |word: &str| {
            let ip = word.parse().or_else(|_| format!("10.0.0.{word}").parse());
            SockAddr::from(SocketAddr::new(ip.unwrap(), 26379))
        };
        text.split_whitespace().map(parse).collect()
    }

    /// Each of `lookups` lists the answers for the hosts in the URL, separated by commas.
    fn roster(lookups: &[&str]) -> Roster {
        let mut roster = Roster::default();
        for answers in lookups {
            roster.update(answers.split(',').map(addresses).collect());
        }
        roster
    }

    #[test]
    fn sentinels_and_their_votes_are_counted_as_servers() {
        for (case, lookups, size, voters, votes) in [
            ("three hosts", &["1,2,3"][..], 3, "1 3", 2),
            ("one name for three", &["1 2 3"], 3, "2", 1),
            ("localhost", &["::1 1"], 1, "::1 1", 1),
            ("dual stack", &["1 2 3 ::1 ::2 ::3"], 3, "1 ::1", 1),
            ("one host per family", &["1,::2,3 ::3"], 3, "1 ::2", 2),
            ("listed twice", &["1,1,2"], 2, "1", 1),
            ("a name and its members", &["1,2,1 2 3"], 3, "1 2", 2),
            ("a name and both addresses", &["1,::1,1 ::1"], 1, "1 ::1", 1),
            ("an unresolved name", &["1,,3"], 3, "1", 1),
            ("resolved to a duplicate", &["1,", "1,1"], 1, "1", 1),
            ("a shorter answer", &["1 2 3", "1"], 3, "2 3", 2),
            ("a replaced Sentinel", &["1 2 3", "1 2 4"], 3, "3 4", 1),
            ("a longer answer", &["1", "1 2 3"], 3, "1", 1),
            ("hosts that merge", &["1,2,3,4", "1,2,3,3"], 4, "1 3", 2),
        ] {
            let roster = roster(lookups);
            let voters = addresses(voters);
            let count = roster.count(&voters.iter().collect::<Vec<_>>());
            assert_eq!((roster.size(), count), (size, votes), "{case}");
        }
    }

    #[test]
    fn each_host_is_one_sentinel_if_there_are_no_more_sentinels_than_hosts() {
        for (case, answers, reported, size, votes) in [
            ("a second address", "1 2,3,4", 3, 3, 1),
            ("a single Sentinel", "1 2", 1, 1, 1),
            ("one name for three", "1 2 3", 3, 3, 2),
            ("two names for three", "1 2,3", 3, 3, 2),
        ] {
            let mut roster = roster(&[answers]);
            roster.set_reported_size(reported);
            let count = roster.count(&addresses("1 2").iter().collect::<Vec<_>>());
            assert_eq!((roster.size(), count), (size, votes), "{case}");
        }
    }

    #[test]
    fn a_further_address_outdates_the_reported_size() {
        let mut roster = roster(&["1 2"]);
        roster.set_reported_size(1);
        roster.update(vec![addresses("1 2 3")]);
        assert_eq!(roster.size(), 3);
    }

    #[test]
    fn spellings_of_a_master_agree_if_they_share_an_address() {
        for (ballots, winner) in [
            (&[("db", ""), ("db", "")][..], "db:1 db:1"),
            (&[("db", "7 ::7"), ("ip", "7")], "ip:1 db:1"),
            (&[("db", "7"), ("ip", "8")], ""),
            (&[("db", ""), ("ip", "")], ""),
            (&[("old", "8"), ("db", "7"), ("ip", "7")], "db:1 ip:1"),
        ] {
            let vote = |(voter, (host, resolved)): (SockAddr, &(&str, &str))| {
                let host = (*host).to_owned();
                let address = Address::Tcp { host, port: 1 };
                Vote {
                    voter,
                    master: Server::new(address, Topology::Sentinel, Login::default(), None),
                    addresses: addresses(resolved),
                }
            };
            let voters = addresses("1 2 3").into_iter();
            let votes: Vec<Vote> = voters.zip(ballots).map(vote).collect();

            let spellings = roster(&["1,2,3"]).winner(&votes).unwrap_or_default();
            let spellings = spellings.iter().map(|master| master.address().to_string());
            assert_eq!(spellings.collect::<Vec<_>>().join(" "), winner);
        }
    }
}
