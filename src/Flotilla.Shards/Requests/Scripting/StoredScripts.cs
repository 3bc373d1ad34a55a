using System.Text;
using Flotilla.Redis;
using Flotilla.Scripts;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests.Scripting;

/// <summary>Builds the requests for the cluster's script cache, which stores the scripts as fields of one hidden hash.</summary>
/// <remarks>
/// A loaded script is stored under its SHA-1. A script that was only sent with <c>EVAL</c> is stored under the first three hex digits, so
/// applications that generate scripts fill at most 4,096 fields. One more field holds the <em>generation</em>, a random string that changes
/// after each flush.
/// </remarks>
public static class StoredScripts
{
    private const int SharedDigits = 3;
    private const string Generation = "generation";

    private static readonly byte[] Key = HiddenKeys.Of(HiddenKind.Scripts, HiddenKeys.TagOf(RedisBatch.NoKey.Span));

    /// <summary>Whether a command accesses the script cache. Only nodes send these, after checking their client's permissions.</summary>
    public static bool Owns(DataCommand command) => command.Name.StartsWith(DataCommands.StoredScriptsPrefix, StringComparison.Ordinal);

    /// <summary>Removes all stored scripts.</summary>
    public static Command Flush() => Batch(BatchForm.SubBatch, CacheCommand("del"));

    /// <summary>Reads the generation and, if a SHA-1 is given, the two fields in which that script may be stored.</summary>
    public static Command Read(string? sha) =>
        Batch(
            BatchForm.SubBatch,
            sha is null ? CacheCommand("hmget", Generation) : CacheCommand("hmget", Generation, sha, sha[..SharedDigits]));

    /// <summary>Stores a script, sets the generation if there is none, and reads the generation.</summary>
    public static Command Write(Script script, bool isLoaded, string generation) => Batch(
        BatchForm.Transaction,
        [.. CacheCommand("hset", isLoaded ? script.Sha : script.Sha[..SharedDigits]), script.Text],
        CacheCommand("hsetnx", Generation, generation), CacheCommand("hmget", Generation));

    /// <summary>What a successful request has read; empty for a missing field.</summary>
    public static List<ReadOnlyMemory<byte>> FieldsOf(in Command request, in CommandResult result)
    {
        // The reply is an array of bulk strings and nulls. The first line, which is the array's header, is skipped.
        var fields = new List<ReadOnlyMemory<byte>>();
        var unread = AfterLine(ReplyWithFields(in request, in result));
        while (!unread.IsEmpty)
        {
            var length = 0; // A null has no content.
            if (unread.Span[0] == '$')
            {
                var lineEnd = unread.Span.IndexOf((byte)'\r');
                length = int.Parse(unread.Span[1..lineEnd]);
                unread = AfterLine(unread);
            }

            fields.Add(unread[..length]);
            unread = AfterLine(unread[length..]);
        }

        return fields;
    }

    // A Read is a sub-batch with one reply. A Write is a transaction, whose last reply has the fields.
    private static ReadOnlyMemory<byte> ReplyWithFields(in Command request, in CommandResult result)
    {
        var replies = result.Value;
        var isRead = RedisBatch.FormOf(in request) == BatchForm.SubBatch;
        return isRead && RedisBatch.TryTakeReply(ref replies, out var reply, out _) ? reply : RedisBatch.RepliesOf(in result)[^1];
    }

    private static ReadOnlyMemory<byte> AfterLine(ReadOnlyMemory<byte> bytes) => bytes[(bytes.Span.IndexOf((byte)'\n') + 1)..];

    private static Command Batch(BatchForm form, params ReadOnlyMemory<byte>[][] commands) =>
        RedisBatch.Of(commands, [], new BatchHead(form, default));

    // The arguments of an internal hash command on the cache's key.
    private static ReadOnlyMemory<byte>[] CacheCommand(string name, params string[] words) =>
        [Encoding.Latin1.GetBytes(DataCommands.StoredScriptsPrefix + name), Key, .. words.Select(Encoding.Latin1.GetBytes)];
}
