using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Watching;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;
using Record = Flotilla.Data.Record;
using Version = Flotilla.Data.Version;

namespace Flotilla.Wire.Tests.Peers;

/// <summary>Creates random valid frames from a seed. Extreme values are frequent.</summary>
internal sealed class RandomFrames(int seed)
{
    private readonly Random _random = new(seed);

    public PeerFrame Frame()
    {
        var frame = new PeerFrame { ClusterId = Number() };
        if (Chance(10))
        {
            frame.Hello = Hello();
        }

        frame.MemoryPercent = Chance(20) ? (uint)_random.Next(200) : 0;
        frame.MemoryBudget = frame.MemoryPercent > 0 ? Number() : 0;
        for (var i = _random.Next(6); i > 0; i--)
        {
            frame.Messages.Add(new PeerEnvelope(new GroupId(Number() | 1), Message(_random.Next(14))));
        }

        for (var i = _random.Next(4); i > 0; i--)
        {
            frame.Requests.Add(Request());
        }

        for (var i = _random.Next(4); i > 0; i--)
        {
            frame.Replies.Add(Reply());
        }

        for (var i = Chance(20) ? _random.Next(4) : 0; i > 0; i--)
        {
            frame.Gossip.Add(Bytes(1, 300));
        }

        for (var i = Chance(20) ? _random.Next(4) : 0; i > 0; i--)
        {
            frame.Moves.Add(new MoveEnvelope(new GroupId(Number() | 1), Bytes(1, 300), Chance(50)));
        }

        for (var i = Chance(20) ? _random.Next(4) : 0; i > 0; i--)
        {
            frame.Heartbeats.Add((uint)_random.Next((int)PeerFrame.MaxLoops));
        }

        for (var i = Chance(20) ? _random.Next(4) : 0; i > 0; i--)
        {
            frame.Registers.Add(new RegisterEnvelope(new GroupId(Number() | 1), Bytes(1, 300)));
        }

        for (var i = Chance(20) ? _random.Next(4) : 0; i > 0; i--)
        {
            frame.Publications.Add(new Publication(Number(), (PublicationKind)_random.Next(11), Bytes(0, 30), Bytes(0, 300))
            {
                QuietMs = Number(),
            });
        }

        frame.ReportFrom = Chance(10) ? Number() : 0;
        frame.Report = Chance(10) ? Report() : null;
        frame.Ping = Chance(10) ? Number() : 0;
        frame.Pong = Chance(10) ? Number() : 0;
        frame.ClockMs = Chance(10) ? Number() : 0;
        return frame;
    }

    private NodeReport Report() => new(
        Sample(), [.. Enumerable.Range(0, _random.Next(3)).Select(_ => Sample())],
        [.. Enumerable.Range(0, _random.Next(3)).Select(_ => new ReplicaSample(
            new ShardId(1 + _random.Next(1 << 20)), (Role)_random.Next(5), Chance(50))
        {
            Term = new Term(Number()),
            Applied = new LogIndex(Number()),
            Keys = _random.Next(),
            Writes = _random.Next(),
        })],
        [.. Enumerable.Range(0, _random.Next(3)).Select(_ => new Incident(_random.Next(), (IncidentKind)_random.Next(1, 10), "n1 leads.")
        {
            Shard = new ShardId(_random.Next(9)),
            Node = Chance(50) ? Node() : default,
            PauseMs = Chance(50) ? _random.Next() : null,
        })])
    {
        Problems = Chance(50) ? [] :
        [
            new(Chance(50) ? "bad" : "warning", "The disk is full.", Chance(50) ? "./flotilla status" : null),
            new("bad", "Any text.") { Kind = "of_a_later_release", Node = "n2", Shard = 0 },
        ],
        Silent = Chance(50) ? [] : [new("n2"), new("n3")],
    };

    private NodeSample Sample() => new(_random.Next(), _random.Next(1, 11))
    {
        Reads = new CallTimes(_random.Next(90), [(uint)_random.Next(), 0, (uint)_random.Next(1, 9)]),
        Errors = _random.Next(),
        Excess = _random.Next(),
        DiskFree = _random.NextInt64(1L << 50),
        Accounts = _random.Next(2) == 0 ? null : new(_random.Next(), _random.Next(), _random.Next(), _random.Next(), _random.Next()),
        MemoryCache = _random.NextInt64(1L << 50),
        Unwritten = _random.NextInt64(1L << 50),
        RecordsOnDisk = _random.NextInt64(1L << 50),
        UsableSpace = _random.NextInt64(1L << 50),
        CacheHits = _random.NextInt64(1L << 50),
        CacheMisses = _random.NextInt64(1L << 50),
    };

    public Hello Hello()
    {
        var router = Chance(30);
        return new Hello(
            PeerFrame.ProtocolVersion, Node(), new Incarnation(router ? 0 : Number() | 1), Number(), Number(), Address(), Address(), router)
        {
            OnlyShard = Chance(30) ? new ShardId(1 + _random.Next(1 << 20)) : null,
            Release = Chance(30) ? Release.BeforeLevels : new Release("2.0.0+abc", _random.Next(1, 100), _random.Next(100, 256)),
            Process = router ? 0 : Number(),
        };
    }

    public Message Message(int kind) => Bare(kind) with
    {
        Promise = Chance(30) ? new Promise(new Incarnation(Number() | 1), new(Number()), new(Number()), Number()) : default,
        Registers = Chance(30) ? Number() : 0,
        Lease = new Instant(Chance(30) ? (long)(Number() >> 1) : 0),
        Checksum = Chance(30) ? new Checksum(new(Number()), Number() | 1) : default,
        Comparison = Chance(30) ? new Comparison(new(Number()), (Agreement)_random.Next(1, 4)) : default,
    };

    private Message Bare(int kind) => kind switch
    {
        0 => new RequestVote(new(Number()), Chance(50), new(Number()), new(Number()), Chance(50)),
        1 => new RequestVoteReply(
            new(Number()), Chance(50), Chance(50), Many(4, () => new KnownPeer(Node(), new Incarnation(Number() | 1), Chance(50)))),
        2 => Append(),
        3 => new AppendEntriesReply(
            new(Number()), Chance(50), new(Number()), new(Number()), new(Number()), new(Number()), Number(), Chance(50)),
        4 => new TimeoutNow(new(Number())),
        5 => new ReadIndexRequest(new(Number()), Number()),
        6 => new ReadIndexReply(new(Number()), Number(), Chance(50), new(Number())),
        7 => new EmptyRequest(new(Number())),
        10 => new NotMember(new(Number()), new(Number())),
        8 => Install(),
        11 => new GoQuiet(new(Number()), new(Number()), Number() | 1, (uint)_random.Next((int)PeerFrame.MaxLoops), Number()),
        12 => new GoQuietReply(new(Number()), Number(), Chance(50)),
        9 => new InstallSnapshotReply(new(Number()), Number(), _random.NextInt64(long.MaxValue), new(Number())),
        _ => new EmptyReply(new(Number()), Chance(50), Chance(50), new(Number())),
    };

    private InstallSnapshot Install()
    {
        var data = Bytes(0, 100);
        var (term, offset) = (Number() | 1, _random.NextInt64(1L << 50));
        var snapshot = new SnapshotMeta(
            new(Number() | 1),
            new(1 + (ulong)_random.NextInt64((long)Math.Min(term, long.MaxValue))),
            Number(),
            offset + data.Length + _random.Next(1000));
        return new InstallSnapshot(new(term), snapshot, offset, data, (uint)_random.Next(), new Incarnation(Number()));
    }

    public CallRequest Request()
    {
        var (id, shard, hops, timeoutMs) = (Number(), new ShardId(_random.Next(1, 1 << 20)), _random.Next(16), _random.Next(1, 600_000));
        return _random.Next(5) switch
        {
            0 => CallRequest.Write(id, shard, hops, timeoutMs, AnyCommand()),
            1 => CallRequest.Get(id, shard, hops, timeoutMs, Bytes(1, 40), Chance(50)),
            3 => CallRequest.ChangeOf(id, shard, timeoutMs, Change()),
            4 => CallRequest.WatchOf(
                id,
                shard,
                timeoutMs,
                new WatchPull(
                    (PullKind)_random.Next(3),
                    Position(),
                    new EventFilter(Bytes(0, 9), Chance(50)),
                    _random.Next(1, 1 << 20),
                    new(Number()),
                    new(Number()))
                {
                    WatchedFilters = Chance(50) ? [] : [Number(), ulong.MaxValue],
                }),
            _ => CallRequest.ScanPage(
                id, shard, hops, timeoutMs,
                new ScanRequest(Bytes(0, 40), Bytes(0, 9), _random.Next(1, 10_001), _random.Next(1, 1 << 24))
                {
                    Keys = Chance(50) ? null : Keys(),
                },
                Chance(50)),
        };
    }

    private Protos.ShardChange Change()
    {
        var kinds = Enum.GetValues<ChangeKind>();
        var kind = kinds[_random.Next(kinds.Length)];
        return new()
        {
            Kind = (uint)kind,
            NodeId = Chance(80) ? Node().Value : "",
            Address = Address() ?? "",
            Incarnation = Number(),
            Index = Number(),
            Mode = kind == ChangeKind.SetMode ? (uint)_random.Next(1, 6) : 0,
            Level = (uint)_random.Next(256),
            Ring = (uint)_random.Next(3),
        };
    }

    public CallReply Reply()
    {
        var leader = Chance(50) ? Node() : default;
        var code = (ResultCode)_random.Next((int)ResultCode.KeyReused + 1);
        if (Chance(20))
        {
            return new CallReply(Number(), default, null, leader, Address(), Chance(30) ? "so steht es" : null)
            {
                Change = new() { Code = (uint)_random.Next(12), Incarnation = Number(), Index = Number(), AccessVersion = Number() },
            };
        }

        if (Chance(20))
        {
            var events = Many(4, Event).DistinctBy(e => e.After).OrderBy(e => e.After).ToArray();
            return new CallReply(Number(), default, null, leader, Address(), null)
            {
                Watch = new WatchReply((PullCode)_random.Next(7), events.Length == 0 ? Position() : events[^1].After, events),
            };
        }

        var mode = Chance(50) ? (ShardMode?)null : (ShardMode)_random.Next(1, 6);
        return Chance(50)
            ? new CallReply(
                Number(), new CommandResult(code, Version(), Bytes(0, 100)), null, leader, Address(), Chance(30) ? "kein Grund: ähm" : null)
            {
                Mode = mode,
            }
            : new CallReply(Number(), default, Page(code), leader, Address(), null) { Mode = mode };
    }

    private EventPosition Position() => new(new(Math.Min(Number(), ulong.MaxValue - 1)), (uint)_random.Next(1, int.MaxValue));

    private ShardEvent Event() => Chance(20)
        ? new ShardEvent(
            ShardEventKind.Came, Position(), default, default, default, new ShardId(_random.Next(1, 1 << 20)), new(Number() | 1))
        {
            SourceGroup = new(Number()),
        }
        : new ShardEvent((ShardEventKind)_random.Next(1, 4), Position(), Bytes(1, 40), Bytes(0, 100), Version(), default, default);

    public ulong Number() => _random.Next(6) switch
    {
        0 => 0,
        1 => ulong.MaxValue,
        2 => (ulong)_random.NextInt64(),
        3 => 1UL << _random.Next(64),
        _ => (ulong)_random.Next(1000),
    };

    public ReadOnlyMemory<byte> Bytes(int least, int most)
    {
        var bytes = new byte[_random.Next(least, most + 1)];
        _random.NextBytes(bytes);
        return bytes;
    }

    private AppendEntries Append()
    {
        var prev = (ulong)_random.NextInt64();
        var term = (ulong)_random.Next(1000);
        var prevTerm = new Term(term);
        var count = _random.Next(5);
        var entries = new Entry[count];
        for (var i = 0; i < count; i++)
        {
            term += (ulong)_random.Next(3);
            entries[i] = new Entry(new(prev + 1 + (ulong)i), new(term), (EntryKind)_random.Next(3), Bytes(0, 300));
        }

        return new AppendEntries(
            new(term + (ulong)_random.Next(3)), new(prev), prevTerm, entries, new(Number()), Number(),
            new Incarnation(Number()), Chance(3) ? Node() : default)
        {
            Route = [.. Enumerable.Range(0, Chance(3) ? _random.Next(5) : 0).Select(_ => Node())],
            Met = new Incarnation(Chance(3) ? Number() : 0),
            Held = new(Number()),
        };
    }

    private Command AnyCommand() => _random.Next(8) switch
    {
        0 => Command.OpenSession(),
        1 => Command.CloseSession(Session()),
        2 => (Chance(50) ? Command.Put(Bytes(1, 40), Bytes(0, 300)) : Command.Delete(Bytes(1, 40))) with
        {
            WriteIdentity = Named(),
        },
        _ => Write() with { WriteIdentity = HowOnce() },
    };

    private WriteIdentity Named()
    {
        var name = new Registers.RegisterName(
            new Version((uint)_random.Next(9), (uint)_random.Next(9), (Number() >> 1) | 1, Number()),
            Chance(50) ? 0 : _random.NextInt64(long.MaxValue));
        return _random.Next(3) switch
        {
            0 => new WriteIdentity.SameWrite(name),
            1 => new WriteIdentity.ByRegister(Chance(50) ? name : null),
            _ => new WriteIdentity.NameWanted(),
        };
    }

    private WriteIdentity? HowOnce()
    {
        var mark = Number();
        var ahead = (ulong)_random.Next(10_000);
        return _random.Next(3) switch
        {
            0 => new WriteIdentity.InSession(
                Session(), mark + Math.Min(ahead, ulong.MaxValue - mark), mark, Chance(30), new(Chance(70) ? 0 : Number())),
            1 => new WriteIdentity.ByKey(
                Bytes(1, WriteIdentity.ByKey.MaxKeyBytes),
                new KeyTerms(Chance(50) ? 0 : _random.NextInt64(long.MaxValue), 0),
                Chance(50) ? 0 : _random.NextInt64(long.MaxValue))
            {
                IsRetry = Chance(30),
            },
            _ => null,
        };
    }

    private SessionId Session() => new(new(Number() | 1), (uint)_random.NextInt64(uint.MaxValue));

    private Command Write() => _random.Next(16) switch
    {
        0 or 1 => Command.Atomic([.. Many(5, Single), Command.Check(Bytes(1, 40), Version())]),
        2 => RedisBatch.Of([["append"u8.ToArray(), Bytes(1, 40), Bytes(0, 200)]], [(Bytes(1, 40), Version())]),
        _ => Single(),
    };

    private Command Single() => _random.Next(6) switch
    {
        0 => Command.Put(Bytes(1, 40), Bytes(0, 200), _random.NextInt64(long.MaxValue)),
        1 => Command.Delete(Bytes(1, 40)),
        2 => Command.CompareAndSwap(Bytes(1, 40), Version(), Bytes(0, 200)),
        3 => Command.PutIfAbsent(Bytes(1, 40), Bytes(0, 200)),
        4 => Command.Increment(Bytes(1, 40), Chance(20) ? long.MinValue : _random.NextInt64(-1000, 1000)),
        _ => Command.CompareAndDelete(Bytes(1, 40), Version()),
    };

    private ReadOnlyMemory<byte>[] Keys() =>
        [.. Enumerable.Range(0, _random.Next(1, 6)).Select(i => (ReadOnlyMemory<byte>)new byte[] { (byte)i, (byte)_random.Next(256) })];

    private ScanPage Page(ResultCode code)
    {
        var records = Many(4, () => new Record(Bytes(1, 20), Bytes(0, 50), Version(), _random.NextInt64(long.MaxValue)));
        Array.Sort(records, (a, b) => a.Key.Span.SequenceCompareTo(b.Key.Span));
        return new ScanPage(code, [.. records.Where((r, i) => i == 0 || !r.Key.Span.SequenceEqual(records[i - 1].Key.Span))], Chance(50));
    }

    private Version Version() =>
        Chance(30) ? default : new((uint)_random.NextInt64(uint.MaxValue), (uint)_random.Next(5), Number(), Number());

    private NodeId Node() => new(Chance(10) ? "knöten-" + _random.Next(100) : "n" + _random.Next(100));

    private string? Address() => Chance(30) ? null : $"127.0.0.1:{_random.Next(65536)}";

    private bool Chance(int percent) => _random.Next(100) < percent;

    private T[] Many<T>(int most, Func<T> make) => [.. Enumerable.Range(0, _random.Next(most + 1)).Select(_ => make())];
}
