namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>Why an entry is written. If the write fails, this decides what must become of the entry's record.</summary>
internal enum WriteOrigin
{
    /// <summary>The factory of <c>HybridCache</c> made the value after a miss. If the write fails, no record becomes outdated.</summary>
    Fill,

    /// <summary>The write follows a miss. FusionCache does not say whether its factory has made the value.</summary>
    ProbableFill,

    /// <summary>The application has changed or removed the entry, so the old record must not stay.</summary>
    Change,
}

/// <summary>Tells the shared cache, through FusionCache, that a write belongs to a fill of <c>HybridCache</c>.</summary>
internal static class FillScope
{
    private static readonly AsyncLocal<bool> Current = new();

    /// <summary>
    /// Whether a fill is running. Set it in an async method; it then applies to all that the method calls, until the method returns.
    /// </summary>
    public static bool IsActive
    {
        get => Current.Value;
        set => Current.Value = value;
    }
}
