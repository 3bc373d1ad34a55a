namespace Flotilla.Redis.Keys;

/// <summary>
/// <c>DBSIZE</c>, <c>KEYS</c> and <c>FLUSHDB</c> inside a transaction, where they work on all records of one <see cref="RedisDatabase"/>.
/// </summary>
internal static class DatabaseCommands
{
    /// <summary>Limits glob matching, which can take the product of both lengths in steps, on the event loop of every replica.</summary>
    private const long MaxMatchSteps = 16 << 20;

    public static void Count(DataRun call) => call.Reply.Number(call.Writable.AllKeys().Count);

    public static void Keys(DataRun call)
    {
        if (TryMatch(call, call[1], out var keys))
        {
            call.Reply.Array(keys.Count);
            keys.ForEach(key => call.Reply.Bytes(key.Span));
        }
    }

    /// <summary>
    /// Lists the keys that match a glob pattern. Writes an error and returns false if the worst case would take too long.
    /// </summary>
    public static bool TryMatch(DataRun call, ReadOnlyMemory<byte> pattern, out List<ReadOnlyMemory<byte>> keys)
    {
        keys = call.Writable.AllKeys();
        var keyBytes = keys.Sum(static key => key.Length + 1L);
        var patternBytesAfterPrefix = pattern.Length - Glob.PrefixOf(pattern).Length;
        if (keyBytes * patternBytesAfterPrefix > MaxMatchSteps)
        {
            return call.FailAtLimit("ERR this pattern would take too long inside a transaction");
        }

        keys.RemoveAll(key => !Glob.Matches(pattern.Span, key.Span));
        return true;
    }

    public static void Flush(DataRun call)
    {
        var hasValidArguments = call.Count == 1 || (call.Count == 2 && call.Option(1) is "SYNC" or "ASYNC");
        if (hasValidArguments || call.Fail(DataErrors.Syntax))
        {
            call.Writable.AllKeys().ForEach(call.Writable.Remove);
            call.Reply.Ok();
        }
    }
}
