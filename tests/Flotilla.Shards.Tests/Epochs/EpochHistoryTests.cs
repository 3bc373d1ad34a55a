using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>
/// Random logs with entries of all kinds, many of them late, repeated or forbidden. Three machines apply them at different speeds, and
/// take images from each other. All must reach the same state, and the end of an epoch must leave what a simple map says.
/// </summary>
public sealed class EpochHistoryTests
{
    private const int Entries = 1200;
    private readonly Dictionary<string, int> _seen = [with(StringComparer.Ordinal)];

    [Fact, Slow]
    [Trait("Hazard", "51")]
    [Trait("Hazard", "52")]
    public void Whatever_is_in_a_log_three_machines_come_to_the_same()
    {
        var (seeds, least) = Soak.IsOn ? (12UL, 10) : (4, 3);
        string[] wanted =
        [
            "Opened", "Sealed", "Merged", "Ended", "Ended into Raft", "Ended into Sync", "Ended into Chain", "Ended into Quorum",
            "Ended into Async", "Ended into nothing",
            "command in an epoch", "step in an epoch", "configuration in an epoch", "image in an epoch",
            "image of a sealed epoch", "no image", "expired", "Ok",
            "not opened for members", "not opened for moves", "users in an epoch",
        ];

        // If chance has left out a case, further seeds run.
        for (var seed = 1UL; seed <= seeds || (seed <= 100 && wanted.Any(what => _seen.GetValueOrDefault(what) < least)); seed++)
        {
            try
            {
                new Run(seed, _seen).Play();
            }
            catch (Exception e)
            {
                throw new InvalidOperationException($"Seed {seed}: {e.Message}", e);
            }
        }

        Assert.All(
            wanted,
            what => Assert.True(
                _seen.GetValueOrDefault(what) >= least,
                $"{what} was met {_seen.GetValueOrDefault(what)} times; {string.Join(", ", _seen)}"));
    }

    private sealed class Run(ulong seed, Dictionary<string, int> seen)
    {
        private readonly History _history = new(seed);
        private readonly LogOf _log = new(new BTree(), History.OwnedSlots);
        private readonly List<(List<CommandResult> Results, ulong Digest, long NextExpiryMs, EpochChange Change)> _outcomes = [];
        private readonly StateMachine[] _others =
        [
            new(new SortedStore(), History.OwnedSlots, level: FormatLevel.Newest),
            new(new BTree(), History.OwnedSlots, level: FormatLevel.Newest),
        ];

        private readonly SortedDictionary<string, (Stamp Stamp, string? Value, long ExpiresAtMs)> _merged = [with(StringComparer.Ordinal)];
        private Configuration _configuration = Configuration.Genesis([new("n1"), new("n2"), new("n3")], FormatLevel.Newest);
        private SplitMix64 _random = new(seed * 977);
        private SplitMix64 _users = new(seed * 991);
        private ulong _counter = 1;

        private EpochState Epochs => _log.Machine.Epochs.State;

        public void Play()
        {
            for (var i = 1; i <= Entries; i++)
            {
                Apply(Next());
                for (var o = 0; o < _others.Length; o++)
                {
                    if (_random.Chance(0.05))
                    {
                        CatchUp(ref _others[o]);
                    }
                }
            }
        }

        private void Apply(Entry entry)
        {
            var before = (
                Epochs, Records: Epochs.IsRunning ? _log.Digest() : 0, _log.Machine.LogTimeMs, _log.Machine.Ownership.Mode);
            var mayOpen = _log.Machine.MayOpen(RegisterKind.Quorum) || _log.Machine.MayOpen(RegisterKind.Async);
            var results = new List<CommandResult>();
            _log.Apply(in entry, results);
            _history.Applied(results);
            var machine = _log.Machine;
            _outcomes.Add((results, machine.StateDigest(), machine.NextExpiryMs, machine.LastEpochChange));
            if (machine.LastEpochChange != EpochChange.None)
            {
                Count(machine.LastEpochChange.ToString());
                Follow(entry, before.Epochs, before.Mode);
            }
            else if (before.Epochs.IsRunning)
            {
                // No other entry changes the state, except for the members.
                Count(entry.Kind == EntryKind.Configuration ? "configuration in an epoch"
                    : results.Count > 0 ? "command in an epoch"
                    : ShardLogCodec.IsStep(entry.Payload.Span) ? "step in an epoch"
                    : "else");
                // A retry gets the recorded result. Sessions of other shards get no answer.
                Assert.All(
                    results,
                    result => Assert.True(
                        result.Code is ResultCode.InOtherMode or ResultCode.NotLeader
                            || _outcomes.Any(earlier => earlier.Results.Exists(r => r.Code == result.Code && r.Version == result.Version)),
                        $"{entry}: {result}"));
                var isAccess = ShardLogCodec.IsStep(entry.Payload.Span)
                    && ShardLogCodec.Decode(entry.Payload).Step is ShardLogEntry.SetAccess;
                Assert.True(
                    entry.Kind == EntryKind.Configuration || (isAccess && machine.LastStepTook) || before.Records == _log.Digest(),
                    $"{entry} changed something.");
                if (isAccess && machine.LastStepTook)
                {
                    Count("users in an epoch");
                }

                Assert.Equal(before.LogTimeMs, machine.LogTimeMs);
            }
            else if (!mayOpen && StateMachine.KindOf(before.Mode) is not null)
            {
                Count(machine.IsConfigurationJoint ? "not opened for members" : "not opened for moves");
            }

            foreach (var result in results)
            {
                Count(result.Code.ToString());
            }

            if (machine.Epochs.State == EpochState.None with { ModeEpoch = machine.Epochs.State.ModeEpoch }
                && machine.LogTimeMs > before.LogTimeMs + 200)
            {
                Count("expired");
            }
        }

        // Predicts the result of a merge with a map.
        private void Follow(in Entry entry, EpochState before, ShardMode mode)
        {
            switch (EpochStepCodec.Decode(entry.Payload).Step)
            {
                case EpochStep.Open:
                    _merged.Clear();
                    foreach (var record in RecordsOf(_log.Machine))
                    {
                        _merged[Convert.ToHexString(record.Key.Span)] = (
                            new Stamp(record.Version, false), Convert.ToHexString(record.Value.Span), record.ExpiresAtMs);
                    }

                    break;
                case EpochStep.Merge merge:
                    foreach (var item in merge.Items)
                    {
                        var key = Convert.ToHexString(item.Key.Span);
                        if (!_merged.TryGetValue(key, out var there) || item.Stamp > there.Stamp)
                        {
                            _merged[key] = (item.Stamp, item.IsGone ? null : Convert.ToHexString(item.Value.Span), item.ExpiresAtMs);
                        }
                    }

                    if (merge.IsLast)
                    {
                        Count($"Ended into {before.Next?.ToString() ?? "nothing"}");
                        Assert.Equal(before.Next ?? mode, _log.Machine.Ownership.Mode);
                        Assert.Equal(
                            _merged.Where(m => m.Value.Value is not null).Select(m =>
                                (m.Key, m.Value.Stamp.Version, m.Value.Value!, m.Value.ExpiresAtMs)),
                            RecordsOf(_log.Machine).Select(r =>
                                (Convert.ToHexString(r.Key.Span), r.Version, Convert.ToHexString(r.Value.Span), r.ExpiresAtMs)));
                    }

                    break;
            }
        }

        // Applies the missing entries, perhaps after an image.
        private void CatchUp(ref StateMachine machine)
        {
            if (_random.Chance(0.5))
            {
                if (_log.Machine.MayTakeImage)
                {
                    Count(Epochs.IsSealed ? "image of a sealed epoch" : Epochs.IsRunning ? "image in an epoch" : "image");
                    machine = Images.Restored(_log.Machine, _random.Chance(0.5) ? new SortedStore() : null);
                    Assert.Equal((_log.Machine.StateDigest(), _log.Machine.NextExpiryMs), (machine.StateDigest(), machine.NextExpiryMs));
                }
                else
                {
                    Count("no image");
                }

                return;
            }

            var results = new List<CommandResult>();
            while (machine.LastApplied < _log.Machine.LastApplied)
            {
                var at = (int)machine.LastApplied.Value;
                new EntryRun(machine).Begin(_log.Entries[at], results);
                var expected = _outcomes[at];
                Assert.Equal((expected.NextExpiryMs, expected.Change), (machine.NextExpiryMs, machine.LastEpochChange));
                Assert.Equal(
                    expected.Results.Select(r => (r.Code, r.Version, Words.Text(r.Value))),
                    results.Select(r => (r.Code, r.Version, Words.Text(r.Value))));
                Assert.True(expected.Digest == machine.StateDigest(), $"Entry {_log.Entries[at]} led to another state.");
                if (machine.LastEpochChange == EpochChange.Ended && _random.Chance(0.5))
                {
                    machine.Epochs.Forget(); // Forgetting at the next entry would have the same result.
                    Assert.Equal(expected.Digest, machine.StateDigest());
                }
            }
        }

        private Entry Next()
        {
            var last = _log.Machine.LastApplied;
            var entry = _history.Next(last, _log.Machine); // Its stamp advances the time, whichever entry is returned.
            return _random.Below(10) switch
            {
                < 4 => entry,
                4 => new Entry(last.Next, entry.Term, EntryKind.Configuration, ConfigurationCodec.Encode(_configuration = Change())),
                5 or 6 => new Entry(last.Next, entry.Term, EntryKind.Command, ShardLogCodec.Encode(_history.StampMs, Step())),
                _ => new Entry(last.Next, entry.Term, EntryKind.Command, EpochStepCodec.Encode(NextEpochStep(), SeenConfiguration())),
            };
        }

        private LogIndex SeenConfiguration() =>
            _random.Chance(0.9) ? _log.Machine.ConfigurationIndex : new LogIndex((ulong)_random.Below(5));

        private Configuration Change() => _configuration.IsJoint ? _configuration.LeavingJoint()
            : _configuration.Voters.Count > 3 ? _configuration.Removing(_configuration.Voters[(int)_random.Below(4)])
            : _configuration.Learners.Count > 0 ? _configuration.Promoting(_configuration.Learners[0])
            : _configuration.Adding(new NodeId($"m{++_counter}"), default, "");

        private RegisterEpoch SomeEpoch() => _random.Chance(0.95) ? Epochs.Epoch : new RegisterEpoch((ulong)_random.Below(50));

        private EpochStep NextEpochStep() => Epochs switch
        {
            { IsRunning: false } => new EpochStep.Open(
                StateMachine.KindOf(_log.Machine.Ownership.Mode) ?? RegisterKind.Async, [.. _configuration.Voters.Select(v => v.Value)]),
            { IsSealed: false } => _random.Chance(0.7)
                ? new EpochStep.Seal(SomeEpoch(), _random.Chance(0.3) ? null : (ShardMode)(1 + _random.Below(5)))
                : Merge(),
            _ when _random.Chance(0.1) => new EpochStep.Reopen(SomeEpoch()),
            _ => Merge(),
        };

        private EpochStep Merge()
        {
            var items = new SortedDictionary<string, Item>(StringComparer.Ordinal);
            for (var n = _random.Below(6); n > 0; n--)
            {
                // Half of the versions are older ones, as a later leader may read from other replicas.
                var key = $"k{_random.Below(30)}";
                var counter = _random.Chance(0.5) ? ++_counter : 1 + (ulong)_random.Below((long)_counter);
                var stamp = new Stamp(new Version(1, Epochs.ModeEpoch, counter, Stamp.SubOf(new Voter(0), 1)), false);
                items[key] = (counter % 5) switch
                {
                    0 => Item.Gone(Words.B(key), stamp),
                    1 => Item.Of(Words.B(key), stamp, Words.B($"{counter}"), _log.Machine.LogTimeMs + 1 + (long)(counter % 400)),
                    2 when _random.Chance(0.2) => Item.Of(Words.B(key), stamp, Words.B($"{counter}"), 0).AsExpired(),
                    3 when _log.Machine.Get(Words.B(key)) is { Code: ResultCode.Ok } there =>
                        Item.Gone(Words.B(key), new Stamp(there.Version, Expired: true)),
                    _ => Item.Of(Words.B(key), stamp, Words.B($"{counter}"), 0),
                };
            }

            return new EpochStep.Merge(SomeEpoch(), [.. items.Values], _random.Chance(0.3));
        }

        private ShardLogEntry Step()
        {
            var move = _log.Machine.Ownership.Outgoing.FirstOrDefault()?.Begin ?? new LogIndex((ulong)_random.Below(20));
            var slot = Slot.Of(Words.B($"k{_random.Below(30)}"));
            var id = new MoveId(new GroupId(9), new LogIndex(1 + (ulong)_random.Below(60)));
            return _random.Below(16) switch
            {
                0 when _random.Chance(0.3) => new ShardLogEntry.Begin(
                    new GroupId(7), new ShardId(2), new GroupId(8), SlotEpochs.Of(SlotSet.Of([slot]), SlotEpoch.First)),
                1 => new ShardLogEntry.Freeze(move),
                2 => new ShardLogEntry.Unfreeze(move),
                3 => new ShardLogEntry.Cancel(move),
                4 or 5 => new ShardLogEntry.Close(move),
                6 when _random.Chance(0.2) => new ShardLogEntry.Cede(move),
                7 when _random.Chance(0.3) => new ShardLogEntry.Abort(id),
                8 or 9 => new ShardLogEntry.Settle(id.Source, id.Begin),
                10 => new ShardLogEntry.Purge(_log.Machine.Ownership.Purge.Walk + 1, default, default),
                11 when _users.Chance(0.5) => new ShardLogEntry.SetAccess(
                    _log.Machine.Ownership.AccessVersion + (ulong)_users.Below(3), Words.B($"{_users.Below(100)}")),
                11 => new ShardLogEntry.SetInSync(new NodeId($"n{1 + _random.Below(3)}"), _random.Chance(0.5)),
                12 => new ShardLogEntry.SetRing(Ring.Newest, _random.Chance(0.5)),
                13 => new ShardLogEntry.SetState(_random.Chance(0.2) ? ShardState.Leaving : ShardState.Active),
                _ => new ShardLogEntry.SetMode((ShardMode)(_random.Chance(0.7) ? 4 + _random.Below(2) : 1 + _random.Below(3))),
            };
        }

        private void Count(string what) => seen[what] = seen.GetValueOrDefault(what) + 1;

        private static List<Record> RecordsOf(StateMachine machine)
        {
            var all = new All([]);
            machine.Records.Visit([], ref all);
            return all.Records;
        }
    }

    private readonly record struct All(List<Record> Records) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            Records.Add(new Record(key.ToArray(), value.ToArray(), version, expiresAtMs));
            return true;
        }
    }
}
