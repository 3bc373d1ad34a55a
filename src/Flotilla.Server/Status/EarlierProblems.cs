using System.Text.RegularExpressions;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Server.Status;

/// <summary>
/// Recognises the problems of release 1.9.0 and earlier, which have no kinds. The phrases here are what those releases send, so they
/// must not follow when a current message is reworded.
/// </summary>
internal static partial class EarlierProblems
{
    /// <summary>The kind for a warning of <c>GET /sizes</c> that concerns only the rows, and not the total. No node sends it.</summary>
    public const string IncompleteRows = "incomplete_rows";

    /// <summary>Gives a problem without a kind the kind that its text implies, if any. A problem with a kind is returned as is.</summary>
    public static StatusProblem Recognize(StatusProblem problem)
    {
        if (problem.Kind is not null)
        {
            return problem;
        }

        if (DiskNearlyFull().Match(problem.Text) is { Success: true } disk)
        {
            return problem with { Kind = StatusKinds.DiskNearlyFull, Node = disk.Groups["node"].Value };
        }

        var kind = problem.Text switch
        {
            _ when problem.Command == ShellLine.Flotilla("hot-keys") => StatusKinds.Overloaded,
            var text when text.Contains("replicas differ", StringComparison.Ordinal) => StatusKinds.ReplicasDiffer,
            var text when text.Contains(" certificate", StringComparison.Ordinal) => StatusKinds.Certificate,
            var text when text.Contains("The total is right", StringComparison.Ordinal) => IncompleteRows,
            _ => null,
        };
        return problem with { Kind = kind };
    }

    [GeneratedRegex(@"^[Tt]he disk of node (?<node>\S+) is nearly full", RegexOptions.ExplicitCapture, Timeout.Infinite)]
    private static partial Regex DiskNearlyFull();
}
