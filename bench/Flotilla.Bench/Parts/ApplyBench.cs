using System.Text;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Bench.Parts;

/// <summary>Applies puts of 16 + 100 bytes over 100,000 keys: plain, in a session, and under idempotency keys.</summary>
internal static class ApplyBench
{
    private const int PerEntry = 64;
    private const int Keys = 100_000;

    private static readonly Slot[] AllSlots = [.. Enumerable.Range(0, Slot.Count).Select(static i => new Slot((ushort)i))];

    public static string Run(int writes) => string.Join(
        '\n',
        Run("plain", writes, static (_, _) => null),
        Run("in a session", writes, static (i, session) => new WriteIdentity.InSession(session, (ulong)i, (ulong)Math.Max(0, i - 256))),
        Run("with a new idempotency key", writes, static (i, _) =>
            new WriteIdentity.ByKey(Encoding.ASCII.GetBytes($"{i:D36}"), new KeyTerms(3_600_000, 1L << 40))));

    private static string Run(string name, int writes, Func<int, SessionId, WriteIdentity?> identify)
    {
        var machine = new StateMachine(new BTree(), AllSlots);
        var opened = new List<CommandResult>();
        var opening = Command.OpenSession() with { WriteIdentity = new WriteIdentity.Opening(SessionTerms.Default) };
        new EntryRun(machine).Begin(EntriesOf(machine, [opening])[0], opened);
        var session = SessionId.Of(opened[0]);
        Apply(machine, EntriesOf(machine, Enumerable.Range(0, Keys).Select(Put)));

        var entries = EntriesOf(machine, Enumerable.Range(0, writes).Select(i => Put(i) with { WriteIdentity = identify(i, session) }));
        var heap = Measure.HeapBytes();
        var time = Measure.Cpu(() => Apply(machine, entries));
        var kept = Measure.HeapBytes() - heap;
        GC.KeepAlive(machine);
        return $"a put, {name}: {time.TotalMicroseconds / writes:F2} µs, {entries.Sum(static e => (long)e.Payload.Length) / writes} bytes "
            + $"in the log, {kept / writes} bytes stay in memory";
    }

    private static Command Put(int number) => Command.Put(Encoding.ASCII.GetBytes($"{number % Keys:D16}"), new byte[100]);

    private static Entry[] EntriesOf(StateMachine machine, IEnumerable<Command> commands) =>
    [
        .. commands.Chunk(PerEntry).Select((some, i) => new Entry(
            new LogIndex(machine.LastApplied.Value + 1 + (ulong)i), new Term(1), EntryKind.Command, CommandCodec.Encode(1000, some))),
    ];

    private static void Apply(StateMachine machine, Entry[] entries)
    {
        var run = new EntryRun(machine);
        Array.ForEach(entries, entry => run.Begin(in entry, null));
    }
}
