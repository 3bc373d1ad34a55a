using System.Globalization;
using System.Text;
using Flotilla.Backup.Rebuild;
using Flotilla.Server.Requests;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Handles the state that streams have in newer releases of Redis, but not in Flotilla. Such a stream is copied, and reported as a loss.
/// <para>An entry that <c>XNACK</c> has <em>released</em> is pending without a consumer, and anybody may claim it at once. Flotilla's
/// closest equivalent is an entry that a consumer with an empty name has left idle for a long time.</para>
/// </summary>
internal static class NewerStreams
{
    private const long ReleasedIdleMs = 365L * 24 * 60 * 60 * 1000;

    // The fields of XINFO STREAM and XINFO GROUPS that are copied, that follow from what is copied, or that are only statistics or limits.
    private static readonly HashSet<string> KnownFields = new(StringComparer.Ordinal)
    {
        "length", "radix-tree-keys", "radix-tree-nodes", "last-generated-id", "max-deleted-entry-id", "entries-added",
        "recorded-first-entry-id", "groups", "first-entry", "last-entry",
        "idmp-duration", "idmp-maxsize", "pids-tracked", "iids-added", "iids-duplicates",
        "name", "consumers", "pending", "last-delivered-id", "entries-read", "lag",
    };

    /// <summary>Says what the copy of a stream lacks; null if it lacks nothing.</summary>
    public static async Task<string?> FindLossAsync(CollectionSource stream)
    {
        var info = await stream.Call(ElementPage.Command("XINFO STREAM", stream.Key));
        var groups = (await stream.Call(ElementPage.Command("XINFO GROUPS", stream.Key))).Items;
        var unknownField = groups.Prepend(info).SelectMany(static fields => fields.Items.Chunk(2))
            .FirstOrDefault(static field => !KnownFields.Contains(field[0].Text) && IsSet(field[^1]))?[0].Text;
        if (unknownField is not null)
        {
            return unknownField is "iids-tracked"
                ? "stream that is copied without the IDs of its idempotent producers (IDMP)"
                : $"stream that is copied without its unknown property {unknownField}";
        }

        foreach (var group in groups)
        {
            // The name is the first field of a group. The reply is [count, lowest ID, highest ID, [[consumer, count] …]].
            var summary = await stream.Call([.. ElementPage.Command("XPENDING", stream.Key), group.Items[1].Bytes]);
            if (summary.Items is [var pending, _, _, var consumers] && pending.Integer > consumers.Items.Sum(CountOf))
            {
                return "stream whose released entries (XNACK) get a consumer with an empty name";
            }
        }

        return null;
    }

    /// <summary>Reads a stream so that its released entries can be claimed at once in the copy too.</summary>
    public static CollectionSource ForCopy(CollectionSource collection) =>
        WithItems(collection, "XPENDING", static entries => entries.Select(WithIdleTime));

    /// <summary>Reads a stream without the consumer that the copy gains. The entries of that consumer are still read.</summary>
    public static CollectionSource ForComparison(CollectionSource collection) => WithItems(
        collection, "CONSUMERS", static consumers => consumers.Where(static one => one.Items is not [_, { Bytes.IsEmpty: true }, ..]));

    // Changes the items of the replies to the command or subcommand with this name.
    private static CollectionSource WithItems(
        CollectionSource collection, string name, Func<IEnumerable<RespReply>, IEnumerable<RespReply>> change)
    {
        return collection with { Call = CallAsync };

        async Task<RespReply> CallAsync(ReadOnlyMemory<byte>[] command)
        {
            var reply = await collection.Call(command);
            var nameOfCommand = Ascii.Equals(command[0].Span, "XINFO") ? command[1] : command[0];
            return reply.Kind == RespReplyKind.Array && Ascii.Equals(nameOfCommand.Span, name)
                ? new RespReply(RespReplyKind.Array) { Items = [.. change(reply.Items)] }
                : reply;
        }
    }

    // A pending entry is [ID, consumer, idle milliseconds, deliveries]. Redis reports the idle time of a released entry as -1.
    private static RespReply WithIdleTime(RespReply entry)
    {
        if (entry.Items is not [var id, var consumer, { Integer: < 0 }, var deliveries])
        {
            return entry;
        }

        var idle = new RespReply(RespReplyKind.Integer) { Integer = ReleasedIdleMs };
        return new RespReply(RespReplyKind.Array) { Items = [id, consumer, idle, deliveries] };
    }

    private static bool IsSet(RespReply value) => value.Integer != 0 || value.Items.Count > 0 || value.Text is not ("" or "0" or "0-0");

    private static long CountOf(RespReply consumer) => long.Parse(consumer.Items[1].Text, CultureInfo.InvariantCulture);
}
