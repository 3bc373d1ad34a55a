namespace Flotilla.Server.Http.Admin;

/// <summary><c>/raft/snapshot</c> makes the leaders of shards take snapshots.</summary>
internal static class SnapshotRoute
{
    /// <summary>Parses the field <c>shard</c>.</summary>
    public static AdminCommand Parse(AdminForm form)
    {
        var shards = form.Shards();
        return new(AdminForm.Describe(shards), (changes, timeout) => changes.SnapshotAsync(shards, timeout));
    }
}
