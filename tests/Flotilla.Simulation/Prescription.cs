namespace Flotilla.Simulation;

/// <summary>
/// A seed's number prescribes one of its faults, and chance chooses the others. So as many seeds in a row as there are faults meet each
/// of them.
/// </summary>
internal static class Prescription
{
    /// <summary>Seeds that are regression tests for schedules that chance alone has made. A prescribed fault would shift them.</summary>
    private static readonly HashSet<ulong> Exempt =
    [
        21, 24, 61, 82, 10_067, 2_000_575, 3_000_004, 3_000_043, 4_800_132, 4_800_174,
        5_000_044, 5_000_105, 5_000_128, 6_000_015, 6_000_031, 6_000_059, 6_000_063, 6_000_083,
    ];

    /// <summary>The name of the fault that must strike in this seed's run; null for an exempt seed.</summary>
    public static string? Of(ulong seed, IReadOnlyList<string> faults) =>
        Exempt.Contains(seed) ? null : faults[(int)(seed % (ulong)faults.Count)];
}
