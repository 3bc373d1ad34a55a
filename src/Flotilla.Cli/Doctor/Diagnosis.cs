using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Doctor;

/// <summary>The result of one check.</summary>
/// <param name="Check">What was checked; a stable name.</param>
/// <param name="Level"><c>ok</c>, <c>unchecked</c>, <c>warning</c> or <c>bad</c>.</param>
/// <param name="Text">What was found and, unless it is ok, what to do.</param>
/// <param name="Command">A command line that helps; null if there is none.</param>
internal sealed record Diagnosis(string Check, string Level, string Text, string? Command = null)
{
    /// <summary>A read-only command to run first, because <see cref="Command"/> can't be undone; otherwise null.</summary>
    public string? LookFirst { get; init; }

    public static Diagnosis Ok(string check, string text) => new(check, "ok", text);

    public static Diagnosis Unchecked(string check, string text) => new(check, "unchecked", text);

    public static Diagnosis Warning(string check, string text, string? command = null) => new(check, StatusProblem.Warning, text, command);

    public static Diagnosis Bad(string check, string text) => new(check, StatusProblem.Bad, text);
}

/// <summary>What <c>flotilla doctor</c> has found. A part that was not asked for is null.</summary>
internal sealed record DoctorReport(IReadOnlyList<Diagnosis>? Machine, IReadOnlyList<Diagnosis>? Cluster);
