using Flotilla.Backup;
using Flotilla.Client;

namespace Flotilla.Cli;

/// <summary>Exit codes of all commands. Scripts rely on them.</summary>
internal static class ExitCode
{
    /// <summary>Done.</summary>
    public const int Done = 0;

    /// <summary>Refused, or failed for good.</summary>
    public const int Failed = 1;

    /// <summary>Invalid command line.</summary>
    public const int Usage = 2;

    /// <summary>There is no such record.</summary>
    public const int NotFound = 3;

    /// <summary>The condition did not hold.</summary>
    public const int VersionMismatch = 4;

    /// <summary>Unavailable; nothing was written.</summary>
    public const int Unavailable = 5;

    /// <summary>Unknown: the write may have happened.</summary>
    public const int Unknown = 6;

    /// <summary>A comparison has found differences.</summary>
    public const int Differs = 7;

    /// <summary>The copy is equal to its source, except for keys that can't be copied.</summary>
    public const int NotAllCopied = 8;

    /// <summary>A check has warnings, but has found nothing bad.</summary>
    public const int Warnings = 9;

    /// <summary>Stopping the node now would leave a shard without a majority.</summary>
    public const int NotOkToStop = 10;

    /// <summary>A shard has so few voters that it never keeps a majority without the node.</summary>
    public const int TooFewVoters = 11;

    /// <summary>
    /// <c>copy-redis --follow</c> could not confirm that Redis and Flotilla are equal. For example, clients still write to Redis.
    /// </summary>
    public const int NotSafeToSwitch = 12;

    /// <summary>Interrupted by Ctrl-C, with the number that shells use.</summary>
    public const int Interrupted = 130;

    /// <summary>The exit code for a failed backup, restore, load or copy.</summary>
    public static int Of(FailureKind kind) => kind switch
    {
        FailureKind.Unavailable => Unavailable,
        FailureKind.Usage => Usage,
        _ => Failed,
    };

    /// <summary>The exit code for the outcome of a call.</summary>
    public static int Of(CallOutcome outcome) => outcome switch
    {
        CallOutcome.Ok => Done,
        CallOutcome.NotFound => NotFound,
        CallOutcome.VersionMismatch => VersionMismatch,
        CallOutcome.Unavailable => Unavailable,
        CallOutcome.Unknown => Unknown,
        _ => Failed,
    };
}
