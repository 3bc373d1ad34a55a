namespace Flotilla.Backup;

/// <summary>How far a long step of a backup or a restore has come.</summary>
/// <param name="Stage">The step.</param>
/// <param name="Records">The number of records that the step has fetched, verified or stored.</param>
/// <param name="Total">The number of records that the step expects; 0 if that is unknown.</param>
/// <param name="Expired">The number of records that the step has left out because they have expired.</param>
internal readonly record struct Progress(ProgressStage Stage, long Records, long Total = 0, long Expired = 0);

/// <summary>The steps of a backup or a restore that can take a long time.</summary>
internal enum ProgressStage
{
    /// <summary>A backup reads the shards from the cluster.</summary>
    Fetching,

    /// <summary>A backup file is read in order to check it.</summary>
    Verifying,

    /// <summary>A restore writes the records to the cluster.</summary>
    Restoring,
}
