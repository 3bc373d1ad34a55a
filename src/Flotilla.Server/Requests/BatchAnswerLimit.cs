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
    private const int LongestNumberBytes = 20;

    /// <summary>
    /// Shares the space of the response among the values, in order. A hash or collection is converted to JSON (<see cref="ShownValue"/>).
    /// The result of a get whose value does not fit is replaced by the error <c>overloaded</c>.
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
        var usedBytes = 0L;
        var convertsToJson = true;
        for (var i = 0; i < answers.Length; i++)
        {
            ref var answer = ref answers[i];
            var isString = RecordTypes.Of(answer.Result.Value.Span) == RecordType.String;
            if (!isString && convertsToJson)
            {
                var shown = ShownValue.Of(answer.Result.Value);
                answer = answer with { Result = answer.Result with { Value = shown.Bytes }, HoldsValue = true };
                types ??= new string?[answers.Length];
                types[i] = shown.Type;
            }

            var length = answer.Result.Value.Length;
            var isUnconverted = !isString && !convertsToJson;
            var isAlwaysSent = length <= LongestNumberBytes;
            var exceedsLimit = usedBytes > 0 && usedBytes + length > maxBytes;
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
                usedBytes += length;
            }
        }

        return types;
    }
}
