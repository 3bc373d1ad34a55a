using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>
/// Draws entries from a seed: all commands, with and without sessions and idempotency keys, also old ones, and jumps of time. All times
/// are multiples of <paramref name="unitMs"/>.
/// </summary>
internal sealed class History(ulong seed, int unitMs = 1)
{
    private readonly SessionTerms _sessionTerms = new(IdleMs: 200 * unitMs, Window: 10, MaxSessions: 12, MaxResults: 16);
    private readonly KeyTerms _keyTerms = new(LifeMs: 150 * unitMs, MaxBytes: 1000);
    private readonly List<SessionId> _sessions = [new(new LogIndex(3), 1)];
    private readonly Dictionary<SessionId, ulong> _sequences = [];
    private SplitMix64 _random = new(seed);
    private long _stampMs = 1_700_000_000_000;

    /// <summary>All slots but a seventh, so that some keys belong to another shard.</summary>
    public static Slot[] OwnedSlots { get; } = [.. Words.AllSlots.Where(s => s.Value % 7 != 3)];

    /// <summary>The stamp of the last entry.</summary>
    public long StampMs => _stampMs;

    /// <summary>The entry after <paramref name="last"/>.</summary>
    public Entry Next(LogIndex last, StateMachine machine)
    {
        _stampMs += unitMs * (_random.Chance(0.01) ? 300 : _random.Below(12));
        var term = new Term(1 + (last.Value / 50));
        if (_random.Chance(0.05))
        {
            return new Entry(last.Next, term, EntryKind.NoOp, default);
        }

        var commands = new Command[_random.Below(5)];
        foreach (ref var command in commands.AsSpan())
        {
            command = NextCommand(machine);
        }

        return new Entry(last.Next, term, EntryKind.Command, CommandCodec.Encode(_stampMs, commands));
    }

    /// <summary>Remembers the sessions that an entry opened.</summary>
    public void Applied(IEnumerable<CommandResult> results)
    {
        foreach (var result in results)
        {
            if (result.Code == ResultCode.Ok && result.Version is { SlotEpoch: 0, Counter: > 0 })
            {
                _sessions.Add(SessionId.Of(in result));
            }
        }
    }

    private Command NextCommand(StateMachine machine)
    {
        if (_random.Chance(0.06))
        {
            return Words.Opening(_sessionTerms with { IdleMs = unitMs * (100 + _random.Below(300)) });
        }

        var session = _sessions[Math.Max(0, _sessions.Count - 1 - (int)_random.Below(12))];
        if (_random.Chance(0.01))
        {
            return Command.CloseSession(session);
        }

        var command = _random.Chance(0.9) ? Plain(machine, Words.B($"k{_random.Below(30)}")) : Batch(machine);
        if (_random.Chance(0.5))
        {
            var next = _sequences.GetValueOrDefault(session);
            var sequence = _random.Chance(0.3)
                ? next - Math.Min(next, (ulong)_random.Below(8))
                : _sequences[session] = next + (ulong)_random.Below(3);
            return command.In(session, sequence, sequence - Math.Min(sequence, (ulong)_random.Below(7)), _random.Chance(0.2));
        }

        if (!_random.Chance(0.3))
        {
            return command;
        }

        var id = _random.Below(25);
        return command.Under($"id-{id}", _keyTerms with { LifeMs = _keyTerms.LifeMs + (id % 3 * 50 * unitMs) });
    }

    // Some batches are so long that their results are long too.
    private Command Batch(StateMachine machine)
    {
        var slot = _random.Below(30);
        var commands = new Command[1 + _random.Below(_random.Chance(0.1) ? 100 : 4)];
        foreach (ref var command in commands.AsSpan())
        {
            var key = Words.B(_random.Chance(0.5) ? $"k{slot}" : $"{{k{slot}}}{_random.Below(3)}");
            command = _random.Chance(0.2) ? Command.Check(key, machine.Get(key).Version) : Plain(machine, key);
        }

        return Command.Atomic(commands);
    }

    private Command Plain(StateMachine machine, byte[] key)
    {
        var ttlMs = _random.Chance(0.4) ? unitMs * (1 + _random.Below(200)) : 0;
        var value = new byte[_random.Chance(0.02) ? 400_000 : _random.Below(12)];
        value.AsSpan().Fill((byte)('0' + _random.Below(10)));
        return _random.Below(7) switch
        {
            0 or 1 => Command.Put(key, value, ttlMs),
            2 => Command.PutIfAbsent(key, value, ttlMs),
            3 => Command.Delete(key),
            4 => Command.CompareAndSwap(key, machine.Get(key).Version, value, ttlMs),
            5 => Command.CompareAndDelete(key, machine.Get(key).Version),
            _ => Command.Increment(key, _random.Below(9) - 4),
        };
    }
}
