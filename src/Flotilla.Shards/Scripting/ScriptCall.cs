using Flotilla.Shards.Redis;

namespace Flotilla.Shards.Scripting;

/// <summary>A command of a script. The leader and the replicas run it in the same way.</summary>
internal readonly record struct ScriptCall(DataCommand Command, ReadOnlyMemory<byte>[] Arguments, bool IsResp2)
{
    private static readonly DataCommand TooManyKeys = new("", 1, DataFlags.None, default, static call =>
        call.FailAtLimit("ERR in a script this command needs a database of at most 10000 keys and 8 MiB"));

    /// <summary>Runs it, and leaves its reply in the workspace. False if it has requested records from the disk.</summary>
    public bool TryRun(Workspace records, ChangeSet changes)
    {
        if ((Command.IsOfDatabase ? changes.FetchRange(records.Prefix.Span, records.Limits) : true) is not { } fits)
        {
            // In a small cache, the records of the previous command and the range would evict each other without end.
            records.ForgetLacking();
            return false;
        }

        var (storedKeys, wasResp2) = (records.StoredKeys, records.Reply.IsResp2);
        records.StoredKeys = Command.IsOfDatabase && fits ? changes.StoredKeysOf(records.Prefix.Span, records.Limits) : null;
        records.Reply.IsResp2 = IsResp2;
        var outcome = records.Run(fits ? Command : TooManyKeys, Arguments, records.Limits.ReplyBytes);
        if (outcome == RunOutcome.TooLong)
        {
            records.UndoAtLimit("ERR a reply may have 8 MiB, so this command was not executed");
        }

        changes.ForgetUndo();
        (records.StoredKeys, records.Reply.IsResp2) = (storedKeys, wasResp2);
        return outcome != RunOutcome.NotFetched;
    }
}
