namespace Flotilla.Server.Http.Admin;

/// <summary><c>/raft/finish-upgrade</c> raises all shards to the newest format level.</summary>
internal static class FinishUpgradeRoute
{
    /// <summary>The route has no fields of its own.</summary>
    public static AdminCommand Parse(AdminForm _) => new("all shards", static (changes, timeout) => changes.FinishUpgradeAsync(timeout));
}
