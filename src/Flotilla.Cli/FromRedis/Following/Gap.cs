using Flotilla.Backup;
using Flotilla.Backup.Rebuild;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>A gap is an event after which the reports of changed keys may be incomplete. It ends a <see cref="FollowSession"/>.</summary>
internal static class Gap
{
    /// <summary>The exception that announces a gap.</summary>
    public static CopyException Because(string reason) => new(reason, FailureKind.Unavailable) { IsRecoverable = true };
}
