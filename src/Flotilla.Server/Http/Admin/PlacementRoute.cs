namespace Flotilla.Server.Http.Admin;

/// <summary>The routes that pause and resume healing and balancing. They have no fields of their own.</summary>
internal static class PlacementRoute
{
    /// <summary><c>/raft/pause-placement</c>.</summary>
    public static AdminCommand ParsePause(AdminForm _) =>
        new("all shards", static (changes, timeout) => changes.PausePlacementAsync(isPaused: true, timeout));

    /// <summary><c>/raft/resume-placement</c>.</summary>
    public static AdminCommand ParseResume(AdminForm _) =>
        new("all shards", static (changes, timeout) => changes.PausePlacementAsync(isPaused: false, timeout));
}
