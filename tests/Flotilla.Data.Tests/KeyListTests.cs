namespace Flotilla.Data.Tests;

public sealed class KeyListTests
{
    [Fact]
    public void Keys_keep_their_positions_while_the_list_grows_and_shrinks()
    {
        var list = new KeyList<ByteKey>();
        var model = new List<int>();
        var random = new Random(1);
        for (var step = 0; step < 20_000; step++)
        {
            var number = random.Next(100);
            Assert.Equal(model.IndexOf(number), list.IndexOf(KeyOf(number)));
            if (random.Next(300) == 0)
            {
                list.Clear();
                model.Clear();
            }
            else if (model.Count > 0 && random.Next(3) == 0)
            {
                list.RemoveLast();
                model.RemoveAt(model.Count - 1);
            }
            else if (!model.Contains(number))
            {
                list.Add(KeyOf(number));
                model.Add(number);
            }
        }
    }

    // Many keys share their last byte, and one is empty.
    private static ByteKey KeyOf(int number) => new(number == 0 ? [] : System.Text.Encoding.ASCII.GetBytes($"{number}"));
}
