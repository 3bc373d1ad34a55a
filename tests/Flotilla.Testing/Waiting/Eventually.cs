using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace Flotilla.Testing.Waiting;

/// <summary>
/// Polls in real time, for state that announces no change. The deadline only ends waits that never succeed. Prefer virtual time or a
/// <see cref="Notifier"/>: <c>PollingTests</c> of the suite Tidy lists the places that may poll.
/// </summary>
internal static class Eventually
{
    public static Task IsTrueAsync(
        Func<bool> condition, string what, int seconds = 90, [CallerArgumentExpression(nameof(condition))] string expression = "") =>
        IsTrueAsync(() => Task.FromResult(condition()), $"{what} ({expression})", seconds);

    public static Task IsTrueAsync(Func<Task<bool>> condition, string what, int seconds = 90) =>
        IsTrueAsync(condition, () => what, seconds);

    /// <summary>Describes what is missing only after the deadline.</summary>
    public static async Task IsTrueAsync(Func<Task<bool>> condition, Func<string> what, int seconds = 90)
    {
        var waited = Stopwatch.StartNew();
        while (!await condition())
        {
            if (waited.Elapsed.TotalSeconds > seconds)
            {
                Assert.Fail($"not within {seconds} s: {what()}");
            }

            // The pause grows, so that a long wait leaves the CPUs to what it waits for.
            await Task.Delay((int)Math.Clamp(waited.ElapsedMilliseconds / 10, 5, 100), TestContext.Current.CancellationToken);
        }
    }
}
