using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Requests;

/// <summary>Decides which values fit into the answer to a batch. Used by HTTP and gRPC.</summary>
internal static class BatchAnswerLimit
{
    private const string DoesNotFit = "The value did not fit into the answer. Read it in a request of its own, or in another batch.";

    // Values up to this length are always sent. The result of an increment must be sent: an error would tell the client that
    // nothing was added.
    private const int LongestNumber = 20;

    /// <summary>
    /// Replaces each value by its <see cref="ShownValue"/>, and the results of gets that do not fit by the error <c>overloaded</c>,
    /// so that the others fit.
    /// </summary>
    /// <param name="answers">The results of the batch, which are changed.</param>
    /// <param name="maxBytes">
    /// The most bytes of values in the answer. The first value is always sent, so that a repeated request makes progress.
    /// </param>
    /// <param name="tryHold">Reserves memory for a value until the call has ended. False if there is none.</param>
    /// <returns>The <see cref="ShownValue.Type"/> of each answer; null if all values are strings.</returns>
    public static string?[]? Share(Answer[] answers, int maxBytes, Func<Answer, bool> tryHold)
    {
        string?[]? types = null;
        var bytes = 0L;
        var convertsToJson = true;
        for (var at = 0; at < answers.Length; at++)
        {
            ref var answer = ref answers[at];
            var isString = RecordTypes.Of(answer.Result.Value.Span) == RecordType.String;
            if (!isString && convertsToJson)
            {
                var shown = ShownValue.Of(answer.Result.Value);
                answer = answer with { Result = answer.Result with { Value = shown.Bytes }, HoldsValue = true };
                (types ??= new string?[answers.Length])[at] = shown.Type;
            }

            var length = answer.Result.Value.Length;
            var isUnconverted = !isString && !convertsToJson;
            var isAlwaysSent = length <= LongestNumber;
            var exceedsLimit = bytes > 0 && bytes + length > maxBytes;
            var fits = !isUnconverted && (isAlwaysSent || (!exceedsLimit && tryHold(answer)));
            if (!fits)
            {
                answer = answer with { Result = CommandResult.Of(ResultCode.Overloaded), Detail = DoesNotFit };

                // Once a hash or collection has not fit, refuse all later ones without converting them. Otherwise a batch could generate
                // gigabytes of JSON only to find that it does not fit.
                convertsToJson &= isString;
            }
            else
            {
                bytes += length;
            }
        }

        return types;
    }
}
