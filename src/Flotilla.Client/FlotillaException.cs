namespace Flotilla.Client;

/// <summary>The exception that is thrown when a call of an <see cref="IFlotillaDatabase"/> fails.</summary>
public sealed class FlotillaException : Exception
{
    /// <summary>Creates the exception.</summary>
    /// <param name="outcome">The outcome of the call.</param>
    /// <param name="code">The stable error code.</param>
    /// <param name="message">A human-readable description of the error.</param>
    public FlotillaException(CallOutcome outcome, string code, string message)
        : base(message)
    {
        // The values are kept in Data, because Orleans copies Data to the caller of a grain, but no fields.
        Data[nameof(Outcome)] = (int)outcome;
        Data[nameof(Code)] = code;
    }

    /// <summary>
    /// Gets the outcome of the call. <see cref="CallOutcome.Failed"/> means that nothing was written and a retry would fail too.
    /// <see cref="CallOutcome.Unavailable"/> means that nothing was written and a later call may succeed. <see cref="CallOutcome.Unknown"/>
    /// means that the write may have taken effect, but at most once.
    /// </summary>
    public CallOutcome Outcome => Data[nameof(Outcome)] is int outcome ? (CallOutcome)outcome : CallOutcome.Unknown;

    /// <summary>Gets the stable error code, such as <c>no_quorum</c> or <c>too_large</c>. See also <see cref="CallError.Code"/>.</summary>
    public string Code => Data[nameof(Code)] as string ?? "";

    /// <summary>
    /// Gets what is full, if the write is rejected until someone frees space or raises a quota. The client does not retry such a write.
    /// </summary>
    public ExhaustedResource Exhausted
    {
        get => Data[nameof(Exhausted)] is int resource ? (ExhaustedResource)resource : ExhaustedResource.None;
        init => Data[nameof(Exhausted)] = (int)value;
    }

    /// <summary>Gets the check that failed if a transaction threw with the code <c>version_mismatch</c>; otherwise null.</summary>
    public AtomicStep.Check? FailedCheck { get; init; }

    internal static FlotillaException Of(CallOutcome outcome, CallError error) => new(
        outcome, error.Code, $"{error.Code}: {error.Message}{(outcome == CallOutcome.Unknown ? " (the write may have happened)" : "")}")
    {
        Exhausted = error.Exhausted,
    };
}
