using System.Text;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Harness;

/// <summary>Short ways to write bytes, slots and scans.</summary>
internal static class Words
{
    public static byte[] B(string text) => Encoding.UTF8.GetBytes(text);

    public static string Text(ReadOnlyMemory<byte> bytes) => Encoding.UTF8.GetString(bytes.Span);

    public static Slot[] AllSlots { get; } = [.. Enumerable.Range(0, Slot.Count).Select(i => new Slot((ushort)i))];

    public static ScanRequest ScanOf(string prefix = "", string from = "", int limit = 100, int maxBytes = 1 << 20) =>
        new(B(from), B(prefix), limit, maxBytes);

    public static Command Opening(SessionTerms? terms = null) =>
        Command.OpenSession() with { WriteIdentity = new WriteIdentity.Opening(terms ?? SessionTerms.Default) };

    /// <summary>Returns a copy of the command that is a write in the given session.</summary>
    public static Command In(this Command command, SessionId session, ulong sequence, ulong mark = 0, bool isRetry = false) =>
        command with { WriteIdentity = new WriteIdentity.InSession(session, sequence, mark, isRetry) };

    /// <summary>Returns a copy of the command that has an idempotency key.</summary>
    public static Command Under(this Command command, string key, KeyTerms? terms = null) =>
        command with { WriteIdentity = new WriteIdentity.ByKey(B(key), terms ?? KeyTerms.Default) };

    public static string Printed(CommandResult result) => $"{result.Code} {result.Version} {Convert.ToHexString(result.Value.Span)}";

    public static string Keys(ScanPage page) => string.Join(' ', page.Records.Select(r => Text(r.Key))) + (page.More ? " …" : "");
}

/// <summary>A state machine that applies one entry after the other.</summary>
internal sealed class LogOf(IRecordStore store, IReadOnlyList<Slot> slots, int level = FormatLevel.Newest)
{
    public LogOf(int level = FormatLevel.Newest)
        : this(new BTree(), Words.AllSlots, level)
    {
    }

    public StateMachine Machine { get; } = new(store, slots, level: level);

    /// <summary>All applied entries, for another machine to apply.</summary>
    public List<Entry> Entries { get; } = [];

    public List<CommandResult> Apply(long stampMs, params Command[] commands)
    {
        var results = new List<CommandResult>();
        Apply(new Entry(Machine.LastApplied.Next, new Term(1), EntryKind.Command, CommandCodec.Encode(stampMs, commands)), results);
        return results;
    }

    /// <summary>Opens a session, which must succeed.</summary>
    public SessionId Open(long stampMs, SessionTerms? terms = null)
    {
        var opened = One(stampMs, Words.Opening(terms));
        Assert.Equal(ResultCode.Ok, opened.Code);
        return SessionId.Of(in opened);
    }

    public CommandResult One(long stampMs, Command command) => Assert.Single(Apply(stampMs, command));

    public void Apply(in Entry entry, List<CommandResult>? results)
    {
        new EntryRun(Machine).Begin(in entry, results);
        Entries.Add(entry);
    }

    /// <summary>A hash of the state that, unlike its checksum, does not depend on the entries that led to it.</summary>
    public ulong Digest() => StateHash.Of(Machine, Machine.Records, checksum: default);

    public string Get(string key)
    {
        var result = Machine.Get(Words.B(key));
        return result.Code == ResultCode.Ok ? Words.Text(result.Value) : result.Code.ToString();
    }
}
