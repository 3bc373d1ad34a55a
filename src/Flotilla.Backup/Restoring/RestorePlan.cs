using Flotilla.Backup.Transport;

namespace Flotilla.Backup.Restoring;

/// <summary>What a restore may write, according to the <see cref="RestoreChecks"/> that it has passed.</summary>
/// <param name="Cluster">The connection to the cluster.</param>
/// <param name="Backup">The backup.</param>
/// <param name="Target">The cluster's limits, and the permissions of the user who runs the restore.</param>
/// <param name="Users">The users and quotas that the operator has confirmed; null if only records are restored.</param>
/// <param name="SkippedKeys">The records to leave out because the cluster would refuse them: their keys in the cluster, in base64.</param>
internal sealed record RestorePlan(
    IClusterTransport Cluster, VerifiedBackup Backup, RestoreTarget Target, BackedUpUsers? Users, IReadOnlySet<string> SkippedKeys);
