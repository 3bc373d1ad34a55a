using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;
using Flotilla.Redis.Hashes;
using Flotilla.Redis.Sets;

namespace Flotilla.Redis.Keys;

/// <summary>OBJECT and MEMORY USAGE, with which tools describe a key.</summary>
internal static class ObjectCommands
{
    private const string NoFrequency = "ERR An LFU maxmemory policy is not selected, access frequency not tracked. "
        + "Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.";

    private const string NoIdleTime =
        "ERR OBJECT IDLETIME is not supported, because access times are not stored. Renew a TTL with GETEX or EXPIRE instead";

    // The default thresholds up to which Redis uses its compact encodings, embstr and listpack.
    private const int LongestEmbedded = 44;
    private const int LongestPacked = 64;
    private const int MostPackedFields = 512;
    private const int PackedListBytes = 8 << 10;

    /// <summary><c>OBJECT ENCODING|REFCOUNT|IDLETIME|FREQ key</c>.</summary>
    public static void Describe(DataRun call)
    {
        var subcommand = call.Option(1);
        var isValid = (subcommand is "ENCODING" or "REFCOUNT" or "IDLETIME" or "FREQ" || FailForSubcommand(call))
            && (call.Count == 3 || call.FailForCount());
        if (!isValid)
        {
            return;
        }

        if (!call.Records.TryFind(call[2], out var record))
        {
            call.Reply.Null();
            return;
        }

        switch (subcommand)
        {
            case "ENCODING":
                call.Reply.Bytes(Encoding.ASCII.GetBytes(EncodingOf(call, record.Value)));
                break;
            case "FREQ":
                call.Reply.Error(NoFrequency);
                break;
            case "IDLETIME" when call.Records.Level >= FormatLevel.WholeReplies:
                call.Reply.Error(NoIdleTime);
                break;
            default:
                call.Reply.Number(subcommand == "REFCOUNT" ? 1 : 0); // Values are never shared.
                break;
        }
    }

    /// <summary>
    /// <c>MEMORY USAGE key [SAMPLES count]</c>. The sample count is validated but not used, because the exact size is stored.
    /// </summary>
    public static void Measure(DataRun call)
    {
        var isValid = (call.Option(1) == "USAGE" || FailForSubcommand(call)) && (call.Count >= 3 || call.FailForCount());
        for (var at = 3; isValid && at < call.Count; at += 2)
        {
            var isSamplesOption = at + 1 < call.Count && call.Option(at) == "SAMPLES";
            isValid = (isSamplesOption || call.Fail(DataErrors.Syntax))
                && call.TryInteger(call[at + 1], out var samples)
                && (samples >= 0 || call.Fail(DataErrors.Syntax));
        }

        if (isValid && call.Records.TryFind(call[2], out var record))
        {
            var pageBytes = Root.Read(record.Value) is { Height: > 0 } root ? root.Bytes : 0;
            call.Reply.Number(record.Key.Length + record.Value.Length + pageBytes);
        }
        else if (isValid)
        {
            call.Reply.Null();
        }
    }

    private static bool FailForSubcommand(DataRun call) =>
        call.Fail($"ERR unknown subcommand '{call.Option(1)}'. Try {call.Option(0)} HELP.");

    // Tools know only Redis's encoding names. Returns the one that Redis would report for the same content.
    private static string EncodingOf(DataRun call, ReadOnlyMemory<byte> value) => RecordTypes.Of(value.Span) switch
    {
        RecordType.String when IntegerText.TryParse(value.Span, out _) => "int",
        RecordType.String => value.Length <= LongestEmbedded ? "embstr" : "raw",
        RecordType.Hash when IsPackedHash(value) => "listpack",
        var type => EncodingOf(call.Open(call[2], type)),
    };

    private static string EncodingOf(Collection? collection) => collection switch
    {
        { Type: RecordType.Stream } => "stream",
        { Type: RecordType.Hash, Head.IsEmpty: false } hash when MemberScan.IsSmall(hash, MostPackedFields)
            && hash.Read(0, Members.CountOf(hash)).Select(Hash.FieldOf).All(IsPacked) => "listpackex",
        { Type: RecordType.List } list => list.Bytes <= PackedListBytes ? "listpack" : "quicklist",
        { Type: RecordType.SortedSet } set => IsPacked(set) ? "listpack" : "skiplist",
        { Type: RecordType.Set } set when SetCommands.HasFewIntegers(set) => "intset",
        { Type: RecordType.Set } set when IsPacked(set) => "listpack",
        _ => "hashtable",
    };

    private static bool IsPackedHash(ReadOnlyMemory<byte> value) =>
        HashValue.ReadHead(value) is { Count: <= MostPackedFields } hash && hash.Fields.All(IsPacked);

    private static bool IsPacked(HashField field) => Math.Max(field.Name.Length, field.Value.Length) <= LongestPacked;

    private static bool IsPacked(Collection set) => MemberScan.IsSmall(set)
        && set.Read(0, Members.CountOf(set)).All(static member => Members.NameOf(member.Key).Length <= LongestPacked);
}
