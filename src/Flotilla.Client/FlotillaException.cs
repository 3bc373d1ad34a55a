namespace Flotilla.Client;

/// <summary>A call of an <see cref="IFlotillaDatabase"/> has failed.</summary>
public sealed class FlotillaException : Exception
{
    /// <summary>Creates the exception.</summary>
    /// <param name="outcome">How the call ended.</param>
    /// <param name="code">The stable code of the error.</param>
    /// <param name="message">An explanation for people.</param>
    public FlotillaException(CallOutcome outcome, string code, string message)
        : base(message)
    {
        // Orleans takes Data along to the caller of a grain, but no fields.
        (Data[nameof(Outcome)], Data[nameof(Code)]) = ((int)outcome, code);
    }

    /// <summary>
    /// <see cref="CallOutcome.Failed"/>: a retry would fail too. <see cref="CallOutcome.Unavailable"/>: a later call may succeed. In both
    /// cases nothing was written. <see cref="CallOutcome.Unknown"/>: the write may have happened, but not twice.
    /// </summary>
    public CallOutcome Outcome => Data[nameof(Outcome)] is int outcome ? (CallOutcome)outcome : CallOutcome.Unknown;

    /// <summary>The stable code, such as <c>no_quorum</c> or <c>too_large</c>: see <see cref="CallError.Code"/>.</summary>
    public string Code => Data[nameof(Code)] as string ?? "";

    /// <summary>For the code <c>version_mismatch</c> of a transaction: the check that did not hold. Else null.</summary>
    public AtomicStep.Check? FailedCheck { get; init; }

    internal static FlotillaException Of(CallOutcome outcome, CallError error) => new(
        outcome, error.Code, $"{error.Code}: {error.Message}{(outcome == CallOutcome.Unknown ? " (the write may have happened)" : "")}");
}
